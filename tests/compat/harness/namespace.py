"""Runs a function in a network namespace of its own, where every loopback port is free."""

import ctypes
import fcntl
import multiprocessing
import os
import socket
import struct
import traceback
from collections.abc import Callable
from pathlib import Path

CLONE_NEWUSER, CLONE_NEWNET = 0x10000000, 0x40000000
SIOCSIFFLAGS, IFF_UP = 0x8914, 1


def run_isolated(function: Callable[[], None]) -> None:
    """Calls `function` in a forked process. Its exception becomes an AssertionError here."""
    receiver, sender = multiprocessing.Pipe(duplex=False)

    def child() -> None:
        try:
            _enter()
            function()
        except Exception:
            sender.send(traceback.format_exc())
        else:
            sender.send(None)

    process = multiprocessing.get_context("fork").Process(target=child, daemon=True)
    process.start()
    sender.close()
    with receiver:
        failure = receiver.recv()
    process.join()
    if failure:
        raise AssertionError(failure)


def _enter() -> None:
    user, group = os.geteuid(), os.getegid()
    if ctypes.CDLL(None, use_errno=True).unshare(CLONE_NEWNET | (CLONE_NEWUSER if user else 0)) != 0:
        raise OSError(ctypes.get_errno(), "cannot create a network namespace")
    if user:
        for name, text in (("setgroups", "deny"), ("uid_map", f"{user} {user} 1"), ("gid_map", f"{group} {group} 1")):
            Path("/proc/self", name).write_text(text)
    with socket.socket() as control:
        fcntl.ioctl(control, SIOCSIFFLAGS, struct.pack("16sH22x", b"lo", IFF_UP))
