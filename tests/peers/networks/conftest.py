import ctypes
import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.testbed import tools
from tests.testbed.checks import check
from tests.testbed.cluster import Cluster
from tests.testbed.namespace import CLONE_NEWNET
from tests.testbed.processes import run

from .backend import Backend
from .fabric import Fabric
from .switch import CONDUCTORS

CLONE_FS, CLONE_NEWNS = 0x200, 0x20000


@pytest.fixture
def fabric(backend: type[Backend], tmp_path: Path) -> Iterator[Fabric]:
    """A switch, a service and a cluster for one test, which names the service's type as its parameter `backend`."""
    tools.packages("ovs-vswitchd:openvswitch-switch", "/usr/sbin/sshd:openssh-server", "htpasswd:apache2-utils")
    tools.packages("ip:iproute2", "ethtool:ethtool", "ping:iputils-ping", "curl:curl")
    backend.install()
    # These ports are needed before the cluster's address exists.
    ports = {"api": 6385, "api/http": 6386}
    with private_namespaces(), Cluster(directory=tmp_path, conductors=2, host=CONDUCTORS, ports=ports) as cluster:
        fabric = Fabric(cluster, backend)
        yield fabric
        fabric.conclude()


@contextmanager
def private_namespaces() -> Iterator[None]:
    """Gives this thread, and the threads and processes that it starts, a network and mounts of their own."""
    libc, directory = ctypes.CDLL(None), os.getcwd()
    with open("/proc/thread-self/ns/net") as network, open("/proc/thread-self/ns/mnt") as mounts:
        check(os.geteuid() == 0 and libc.unshare(CLONE_NEWNET | CLONE_NEWNS) == 0, "creating namespaces needs root")
        try:
            run("mount", "--make-rprivate", "/")
            # The switch's SSH server records its logins in /var/log.
            for private in "/run", "/var/log":
                run("mount", "-t", "tmpfs", "-o", "mode=755", "tmpfs", private)
            run("ip", "link", "set", "lo", "up")
            yield
        finally:
            # A thread cannot change its mounts while it shares its root directory with another.
            results = libc.unshare(CLONE_FS), libc.setns(mounts.fileno(), 0), libc.setns(network.fileno(), 0)
            check(not any(results), "cannot leave the namespaces")
            os.chdir(directory)
