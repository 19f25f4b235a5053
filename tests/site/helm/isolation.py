"""Prevents the Kubernetes programs from changing the host, or from reaching its daemons.

Kernel settings and cgroups are shared with the host even in the namespaces of the test.
Both become read-only here, and node.py configures its programs not to need them.
"""

import os
import socket
from pathlib import Path

from tests.testbed.checks import check
from tests.testbed.processes import run

# In memory, like everything that the test writes.
WORK = Path("/run/test")
CGROUPS = Path("/sys/fs/cgroup")
SYSCTL = Path("/proc/sys")
HOST_DIRECTORIES = ("/", "/etc", "/opt", "/tmp", "/usr", "/var")
# The kubelet requires these values. It reads them from plain files, and the kernel keeps its own.
KUBELET_SETTINGS = {
    "vm/overcommit_memory": 1,
    "vm/panic_on_oom": 0,
    "kernel/panic": 10,
    "kernel/panic_on_oops": 1,
    "kernel/keys/root_maxkeys": 1_000_000,
    "kernel/keys/root_maxbytes": 25_000_000,
}


def isolate() -> None:
    """Must run in new mount, cgroup, UTS and network namespaces."""
    socket.sethostname("control-plane")
    # This also hides the sockets and the data of the host's container runtime.
    for directory in ("/run", "/var/lib", "/var/log"):
        run("mount", "-t", "tmpfs", "-o", "mode=755", "tmpfs", directory)
    (WORK / "tmp").mkdir(parents=True)
    os.environ |= {"HOME": str(WORK), "TMPDIR": str(WORK / "tmp")}
    os.umask(0o022)

    _protect_cgroups()
    _protect_kernel_settings()
    for mount in {run("findmnt", "-fno", "TARGET", "--target", it).strip() for it in HOST_DIRECTORIES}:
        _make_read_only(mount)
    check_host_is_read_only()


def check_host_is_read_only(*enter: str) -> None:
    """`enter` is a command that runs its arguments in another mount namespace."""
    paths = [*map(Path, HOST_DIRECTORIES), *CGROUPS.iterdir(), SYSCTL / "vm/swappiness", SYSCTL / "kernel/pid_max"]
    writable = run(*enter, "find", "-H", *paths, "-maxdepth", "0", "-writable")
    check(not writable, f"the test could change the host, because these are writable:\n{writable}")


def cover(path: str | Path, text: str) -> None:
    """Mounts a plain file over `path`."""
    file = WORK / "covers" / Path(path).relative_to("/")
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_text(text)
    run("mount", "--bind", file, path)


def _protect_cgroups() -> None:
    """Mounts only hierarchies that the host has, because any other mount would create one."""
    run("mount", "-t", "sysfs", "-o", "ro", "sysfs", "/sys")
    run("mount", "-t", "tmpfs", "tmpfs", CGROUPS)
    for line in Path("/proc/self/cgroup").read_text().splitlines():
        controllers = line.split(":")[1]
        if not controllers or controllers.startswith("name="):
            continue
        (CGROUPS / controllers).mkdir()
        run("mount", "-t", "cgroup", "-o", controllers, "cgroup", CGROUPS / controllers)
        _make_read_only(CGROUPS / controllers)
        if "," in controllers:
            for name in controllers.split(","):
                (CGROUPS / name).symlink_to(controllers)


def _protect_kernel_settings() -> None:
    for directory in SYSCTL.iterdir():
        # Each network namespace has its own settings.
        if directory.name != "net":
            run("mount", "--bind", directory, directory)
            _make_read_only(directory)
    for name, value in KUBELET_SETTINGS.items():
        cover(SYSCTL / name, f"{value}\n")


def _make_read_only(mount: str | Path) -> None:
    # With `bind`, this affects only the namespace's mount, not the file system.
    run("mount", "-o", "remount,bind,ro", mount)
