"""Runs the guides getting-started, virtual-server and qualify at a terminal, and compares the output with theirs.

New samples come from transcript.txt in the test's temporary directory, which --basetemp places.
"""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.testbed import tools
from tests.testbed.cluster import BIN, REPOSITORY
from tests.testbed.vm.ramdisks import build

pytestmark = [pytest.mark.full(shard=2), pytest.mark.timeout(3600)]

# The packages that the guide installs for docs/examples/virtual-server, which runs its machine with libvirt.
GUIDE_NEEDS = (
    *("qemu-system-x86_64:qemu-system-x86", "/usr/share/OVMF/OVMF_CODE_4M.fd:ovmf", "dnsmasq:dnsmasq-base"),
    *("/etc/libvirt/qemu.conf:libvirt-daemon-system", "virsh:libvirt-clients", "ip:iproute2", "nft:nftables"),
    *("/usr/lib/python3/dist-packages/libvirt.py:python3-libvirt", "sfdisk:fdisk"),
)


@pytest.fixture
def package(pytestconfig, tmp_path):
    file, ramdisk = pytestconfig.getoption("debian_package"), pytestconfig.getoption("package_ramdisk")
    if file:
        assert not ramdisk, "--debian-package and --package-ramdisk exclude each other"
        return file.resolve(strict=True)
    options = ["--ramdisk", ramdisk] if ramdisk else []
    build(REPOSITORY / "deploy/debian/build", "--debug", "--binaries", BIN, *options, "--output", tmp_path)
    (file,) = tmp_path.glob("*.deb")
    return file


@pytest.fixture
def image():
    tools.packages("mmdebstrap:mmdebstrap", "systemctl:systemd", "mke2fs:e2fsprogs")
    script = Path(__file__).with_name("build-image")
    return tools.installed("debian-image", script.read_text(), lambda it: build(script, it / "os.qcow2")) / "os.qcow2"


def test_getting_started(package, image, tmp_path):
    tools.packages(*GUIDE_NEEDS, "ssh:openssh-client", "openssl:openssl", "ps:procps")
    sushy = tools.python("sushy-tools==2.2.0", sees_debian=True).parent
    # The PID namespace ends every process of the scenario, including QEMU, which libvirt detaches. Its
    # first process must reap orphans, or libvirt waits for a machine that has been powered off. bash
    # does so, and `exit` keeps it from being replaced.
    namespaces = [*"unshare --mount --net --pid --mount-proc --kill-child bash -c".split(), '"$@"; exit', "bash"]
    scenario = [sys.executable, "-u", "-m", f"{__package__}.scenario", tmp_path, package, image, sushy]
    status = subprocess.run([*namespaces, *scenario], env=os.environ | {"PYTHONPATH": str(REPOSITORY)}).returncode
    assert status == 0, f"the transcript, the logs and the machine's console are in {tmp_path}"
