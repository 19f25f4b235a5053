from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.testbed import tools
from tests.testbed.cluster import Cluster

from .glance_server import Glance
from .keystone_server import Keystone


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--tempest", default="", metavar="REGEX", help="select Tempest's tests by id; add `-k only`")
    parser.addoption("--transcript", type=Path, help="a file for the commands of test_pilot.py, with their output")


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    """The tests of a module share the cluster, because its peers take long to start."""
    with Cluster() as cluster:
        yield cluster


@pytest.fixture(scope="module")
def dev() -> Iterator[Cluster]:
    """`bessemer dev`, which needs no login, like the standalone Ironic that it is compared with."""
    with Cluster(tls=False) as cluster:
        # One command runs a whole session.
        cluster.cli_seconds = 1500
        cluster.start_dev()
        yield cluster
        cluster.check_servers()


@pytest.fixture(scope="session")
def disk_tools() -> None:
    tools.packages("qemu-img:qemu-utils", "sfdisk:fdisk", "mke2fs:e2fsprogs", "mkfs.fat:dosfstools", "mcopy:mtools")
    tools.packages("genisoimage:genisoimage", "xorriso:xorriso")


@pytest.fixture(scope="module")
def keystone(cluster: Cluster) -> Keystone:
    return Keystone(cluster)


@pytest.fixture(scope="module")
def glance(cluster: Cluster, keystone: Keystone, disk_tools: None) -> Glance:
    return Glance(cluster, keystone)
