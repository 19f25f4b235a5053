"""Starts child processes and ensures that none outlives the tests (Linux only)."""

import atexit
import contextlib
import ctypes
import fcntl
import functools
import os
import signal
import tempfile
import time
from collections.abc import Callable
from pathlib import Path
from typing import TextIO

PR_SET_CHILD_SUBREAPER = 36


@functools.cache
def supervise() -> TextIO:
    """Reserves the test ports and adopts orphaned descendants. Returns the lock file, which stays open."""
    lock = open(Path(tempfile.gettempdir(), "bessemer-stored-27900.lock"), "a")
    fcntl.flock(lock, fcntl.LOCK_EX)
    # The agents of simulated machines outlive their conductor by design.
    if ctypes.CDLL(None, use_errno=True).prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) != 0:
        raise OSError(ctypes.get_errno(), "cannot become a subreaper")
    # unittest treats SystemExit as a test error and continues; it stops on KeyboardInterrupt.
    for number in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, signal.default_int_handler)
    atexit.register(lock.close)
    atexit.register(kill_descendants)
    return lock


def kill_descendants() -> None:
    """Kills the children of this process, then the orphans that it has adopted from them, until none is left."""
    while children := _children():
        for pid in children:
            with contextlib.suppress(ProcessLookupError, ChildProcessError):
                os.kill(pid, signal.SIGKILL)
                os.waitpid(pid, 0)


def _children() -> list[int]:
    children = []
    for stat in Path("/proc").glob("[0-9]*/stat"):
        with contextlib.suppress(OSError):
            parent = int(stat.read_bytes().rpartition(b")")[2].split()[1])
            if parent == os.getpid():
                children.append(int(stat.parent.name))
    return children


def wait_until(condition: Callable[[], object], what: str, seconds: float = 90) -> None:
    deadline = time.monotonic() + seconds
    while not condition():
        if time.monotonic() > deadline:
            raise TimeoutError(f"waited {seconds} s for {what}")
        time.sleep(0.1)
