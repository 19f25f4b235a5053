"""Enters a new network namespace, which has only a loopback interface.

As a program, runs its arguments as a command in such a namespace.
"""

import ctypes
import fcntl
import os
import socket
import struct
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

CLONE_NEWUSER, CLONE_NEWNET = 0x10000000, 0x40000000
SIOCSIFFLAGS, IFF_UP = 0x8914, 1
# This variable has a path to the namespace in which the run has started.
OUTSIDE = "BESSEMER_TEST_OUTER_NETWORK"


def enter() -> None:
    """The calling process must have only one thread."""
    outside = os.open("/proc/self/ns/net", os.O_RDONLY)
    os.set_inheritable(outside, True)
    os.environ.setdefault(OUTSIDE, f"/proc/{os.getpid()}/fd/{outside}")
    user, group = os.geteuid(), os.getegid()
    if ctypes.CDLL(None, use_errno=True).unshare(CLONE_NEWNET | (CLONE_NEWUSER if user else 0)) != 0:
        raise OSError(ctypes.get_errno(), "cannot create a network namespace")
    if user:
        for name, text in (("setgroups", "deny"), ("uid_map", f"{user} {user} 1"), ("gid_map", f"{group} {group} 1")):
            Path("/proc/self", name).write_text(text)
    with socket.socket() as control:
        fcntl.ioctl(control, SIOCSIFFLAGS, struct.pack("16sH22x", b"lo", IFF_UP))


@contextmanager
def online() -> Iterator[None]:
    """Gives this thread, and the processes that it starts, the host's network. It needs root."""
    setns = ctypes.CDLL(None, use_errno=True).setns
    own = "/proc/thread-self/ns/net"
    with open(own) as inside, open(os.environ.get(OUTSIDE, own)) as outside:
        if setns(outside.fileno(), CLONE_NEWNET) != 0:
            raise OSError(ctypes.get_errno(), "a test must install a tool, which needs root")
        try:
            yield
        finally:
            setns(inside.fileno(), CLONE_NEWNET)


if __name__ == "__main__":
    enter()
    os.execvp(sys.argv[1], sys.argv[1:])
