"""Groups of cgroup v2, in which each host's systemd manages its own."""

import os
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.testbed.checks import check, wait_until

MOUNT = Path("/sys/fs/cgroup")


def hierarchy() -> Path:
    path = MOUNT if (MOUNT / "cgroup.procs").exists() else MOUNT / "unified"
    check(path.is_dir(), "the hosts need cgroup v2, alone or beside v1")
    return path


def create(prefix: str) -> Path:
    """Creates a group below that of this process."""
    lines = Path("/proc/self/cgroup").read_text().splitlines()
    own = hierarchy() / next(line.removeprefix("0::/") for line in lines if line.startswith("0::/"))
    group = Path(tempfile.mkdtemp(prefix=prefix, dir=own))
    group.chmod(0o755)
    return group


def enter(group: Path) -> list[str]:
    """Returns a command that runs its arguments in the group."""
    return ["sh", "-c", 'echo 0 >"$0/cgroup.procs" && exec "$@"', str(group)]


@contextmanager
def temporary() -> Iterator[Path]:
    group = create("bessemer-site-")
    try:
        yield group
    finally:
        wait_until(lambda: "populated 0" in (group / "cgroup.events").read_text(), "the hosts to end")
        for directory, _, _ in os.walk(group, topdown=False):
            os.rmdir(directory)
