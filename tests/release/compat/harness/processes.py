"""Makes tests/testbed importable, and reserves the fixed ports against other test processes."""

import fcntl
import functools
import os
import sys
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[2]))

from tests.testbed.checks import wait_until as wait_until  # noqa: E402


@functools.cache
def lock_ports() -> None:
    """Locks the network namespace until this process exits."""
    lock = os.open("/proc/self/ns/net", os.O_RDONLY)
    fcntl.flock(lock, fcntl.LOCK_EX)
