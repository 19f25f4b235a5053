"""The ramdisk for arm64. Only a run with --arm64-agent collects this file."""

import shutil
from pathlib import Path

import pytest

from tests.testbed import tools
from tests.testbed.vm.disks import GIB, image_options
from tests.testbed.vm.qemu import BOOT_DISK, cd
from tests.testbed.vm.ramdisks import PACKAGES, Ramdisks, build

from .variants import BUILDER, ISO, SITE

pytestmark = pytest.mark.full(shard=8)


@pytest.fixture
def ramdisk(ramdisks, lab, pytestconfig):
    tools.packages("qemu-system-aarch64:qemu-system-arm", "/usr/share/AAVMF/AAVMF_CODE.fd:qemu-efi-aarch64")
    tools.packages("aarch64-linux-gnu-objcopy:binutils-aarch64-linux-gnu")
    both = shutil.copytree(ramdisks(SITE), lab.dir / "ramdisk")
    agent = pytestconfig.getoption("arm64_agent")
    build(BUILDER / "build", *Ramdisks(agent=agent).arguments(both / "arm64"), "--arch", "arm64")
    return both


def test_arm64(server, ramdisk):
    """The ramdisk in ramdisk_dir/arm64 boots with Secure Boot, and deploys a system that then boots."""
    machine, image = server.machine, server.lab.dir / "arm64.raw"
    build(Path(__file__).with_name("build-arm64-image"), PACKAGES, image)
    assert (ramdisk / "arm64/architecture").read_text() == "arm64\n"
    server.start("arm64-secure-boot", cache={"file_roots": [str(image.parent)]})
    machine.add_disk("SYSTEM", GIB, BOOT_DISK)
    machine.power_on(*cd(ramdisk / "arm64" / ISO))
    machine.expect("firmware  UEFI, Secure Boot on")
    machine.power_off()

    # The system to deploy is unsigned.
    machine.firmware = "arm64"
    server.enroll("--automated-clean=false", cpu_arch="aarch64")
    server.order("provide")
    server.order("deploy", *image_options(image), "--meta-data=hostname=arm.example")
    machine.expect("DEPLOYED-SYSTEM host arm.example")
