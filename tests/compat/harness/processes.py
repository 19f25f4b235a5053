"""Makes tests/testbed importable, and reserves the fixed ports against other test processes."""

import fcntl
import functools
import os
import sys
import tempfile
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[2]))

from testbed.checks import wait_until as wait_until  # noqa: E402


@functools.cache
def lock_ports() -> None:
    """Holds the lock until this process exits."""
    lock = os.open(Path(tempfile.gettempdir(), "bessemer-stored-27900.lock"), os.O_CREAT, 0o644)
    fcntl.flock(lock, fcntl.LOCK_EX)
