"""Environments in which libfaketime shifts a program's wall clock."""

import time
from pathlib import Path


def shifted(offset: str) -> dict[str, str]:
    """`offset` is in seconds unless it has a unit, as in `+100y`."""
    library = next(Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1"), None)
    if library is None:
        raise FileNotFoundError("libfaketimeMT.so.1 not found: install the package libfaketime")
    return {
        "LD_PRELOAD": str(library),
        "FAKETIME": offset,
        "FAKETIME_DONT_FAKE_MONOTONIC": "1",
        # With this workaround for glibc enabled, an idle service spins and requests time out.
        "FAKETIME_FORCE_MONOTONIC_FIX": "0",
    }


def soon_after(file: Path) -> dict[str, str]:
    """Sets the clock to an hour after a frozen file was written, so that it never expires."""
    return shifted(f"{file.stat().st_mtime + 3600 - time.time():+.0f}")


def starting_at(seconds: float) -> dict[str, str]:
    """Sets the clock to just after this Unix time. Unpacked files keep their times."""
    return shifted(f"{seconds + 1 - time.time():+.0f}") | {"NO_FAKE_STAT": "1"}


def remove_files_of(pid: int) -> None:
    """Removes the shared memory that libfaketime leaves behind if its process is killed."""
    for name in (f"faketime_shm_{pid}", f"sem.faketime_sem_{pid}"):
        Path("/dev/shm", name).unlink(missing_ok=True)
