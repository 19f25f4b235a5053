from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from tests.testbed.vm.lab import Lab
from tests.testbed.vm.ramdisks import KERNEL_ARGUMENTS, Options
from tests.testbed.vm.server import Server


@pytest.fixture
def ramdisk_options(pytestconfig: pytest.Config) -> Options:
    """The default kernel has few drivers, and starts faster."""
    kernel = pytestconfig.getoption("kernel_package")
    return "--kernel-package", kernel, "--no-nic-firmware", "--append", KERNEL_ARGUMENTS


@pytest.fixture
def ramdisk(ramdisks: Callable[[Options], Path], ramdisk_options: Options) -> Path:
    return ramdisks([*ramdisk_options, "--step-plugin", Path(__file__).with_name("os") / "boot-entry"])


@pytest.fixture
def server(lab: Lab, ramdisk: Path | None) -> Iterator[Server]:
    """A server with 1 GiB of memory and a SCSI controller. Its node must end without an alert."""
    server = Server(lab, ramdisk)
    server.machine.hardware += ["-m", "1024", "-device", "virtio-scsi-pci,id=scsi"]
    yield server
    for node in server.cluster.json("node", "list"):
        assert not node["status"].get("alerts")
