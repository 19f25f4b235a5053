"""Runs a scenario in new network, mount and PID namespaces, which end with it."""

import ctypes
import os
import signal
import tempfile
import traceback
from collections.abc import Callable
from pathlib import Path

from tests.testbed.checks import check, wait_until
from tests.testbed.processes import PR_SET_PDEATHSIG, run

CLONE_NEWNS = 0x00020000
CLONE_NEWPID = 0x20000000
CLONE_NEWNET = 0x40000000
CGROUPS = Path("/sys/fs/cgroup")
_libc = ctypes.CDLL(None, use_errno=True)


def run_isolated(scenario: Callable[[], None]) -> bool:
    """Returns whether `scenario` ended without an exception."""
    hierarchy = CGROUPS if (CGROUPS / "cgroup.procs").exists() else CGROUPS / "unified"
    check(hierarchy.is_dir(), "the hosts need cgroup v2, alone or beside v1")
    group = Path(tempfile.mkdtemp(prefix="bessemer-site-", dir=own_cgroup(hierarchy)))
    group.chmod(0o755)

    def enter() -> bool:
        (group / "cgroup.procs").write_text("0")
        result = _libc.unshare(CLONE_NEWNS | CLONE_NEWPID | CLONE_NEWNET)
        check(result == 0, f"cannot create namespaces: {os.strerror(ctypes.get_errno())}")
        return _in_child(first_process)

    def first_process() -> bool:
        run("mount", "--make-rprivate", "/")
        run("mount", "-t", "proc", "proc", "/proc")
        run("mount", "-t", "tmpfs", "-o", "mode=755", "tmpfs", "/run")
        run("mount", "--bind", hierarchy, CGROUPS)
        scenario()
        return True

    try:
        return _in_child(enter)
    finally:
        wait_until(lambda: "populated 0" in (group / "cgroup.events").read_text(), "the hosts to end")
        for directory, _, _ in os.walk(group, topdown=False):
            os.rmdir(directory)


def own_cgroup(hierarchy: Path = CGROUPS) -> Path:
    lines = Path("/proc/self/cgroup").read_text().splitlines()
    return hierarchy / next(line.removeprefix("0::/") for line in lines if line.startswith("0::/"))


def _in_child(function: Callable[[], bool]) -> bool:
    if (pid := os.fork()) == 0:
        _libc.prctl(PR_SET_PDEATHSIG, signal.SIGKILL, 0, 0, 0)
        try:
            os._exit(0 if function() else 1)
        except BaseException:
            traceback.print_exc()
        finally:
            os._exit(1)
    try:
        return os.waitpid(pid, 0)[1] == 0
    except KeyboardInterrupt:
        os.kill(pid, signal.SIGKILL)
        os.waitpid(pid, 0)
        raise
