"""Cleans and deploys a virtual machine with Ironic's stock playbooks, and boots the result."""

import os
import re
import shutil
from pathlib import Path

import pytest

from tests.testbed import tools
from tests.testbed.cluster import NO_FAST_TRACK
from tests.testbed.processes import output, run
from tests.testbed.redfish import Bmc, CallbackSystem
from tests.testbed.vm.disks import MIB, Unchanged, image_options
from tests.testbed.vm.qemu import BOOT_DISK
from tests.testbed.vm.ramdisks import PACKAGES, build
from tests.testbed.vm.server import GUEST, HOST, driver_options

# The limit for a verb. An Ansible task takes 5 to 10 s under emulation.
SECONDS = 1800
pytestmark = [pytest.mark.full(shard=10), pytest.mark.timeout(2 * SECONDS)]

HERE = Path(__file__).resolve().parent
IRONIC = "39.0.0"
# The version of PyPI's `ansible`, which has the collections, for each version of ansible-core.
ANSIBLE = {"2.19.3": "12.1.0", "2.18.19": "11.12.0"}
MARKER = b"previous tenant\n"
POWER_DOWN = "reboot: Power down"


@pytest.fixture
def ramdisk(ramdisks):
    return ramdisks("--ansible --no-nic-firmware --append bessemer.lldp_wait=0".split())


@pytest.fixture(scope="module")
def images(images):
    build(HERE / "build-partition-image", PACKAGES, images)
    run("qemu-img", "convert", "-f", "raw", "-O", "qcow2", images / "os-bios.raw", images / "os-bios.qcow2")
    return images


@pytest.fixture
def ansible_core():
    return "2.19.3"


@pytest.fixture
def node(server, images, ansible_core):
    ironic = tools.python(f"ironic=={IRONIC}", "--no-deps", "--no-compile").parent
    (stock,) = ironic.glob("lib/*/site-packages/ironic/drivers/modules/ansible/playbooks")
    playbooks = shutil.copytree(stock, server.lab.dir / "playbooks")
    shutil.copy(HERE / "poweroff.yaml", playbooks)
    programs = tools.python(f"ansible-core=={ansible_core}", f"ansible=={ANSIBLE[ansible_core]}")
    ansible = {"playbooks_dir": str(playbooks), "ansible_playbook": f"{programs}/ansible-playbook"}
    server.order_seconds = SECONDS
    # The tests cover the playbooks that shut the machine down.
    server.start(cache={"file_roots": [str(images)]}, conductor={"ansible": ansible, **NO_FAST_TRACK})
    return AnsibleNode(server, images)


class SensingSystem(CallbackSystem):
    """Boots the machine by BIOS, and reports it as off once it has shut itself down."""

    def __init__(self, machine):
        self._machine = machine
        self.shutdowns = 0
        super().__init__(machine.boot, machine.power_off, "Legacy")

    def is_on(self):
        if self._is_on and POWER_DOWN in self._machine.console():
            self._is_on = False
            self.shutdowns += 1
        return self._is_on


class AnsibleNode:
    """The node of a server with a protected disk (sda) and a root disk (vda)."""

    def __init__(self, server, images):
        self.server, self.machine, self.images = server, server.machine, images
        self.disk = self.machine.add_disk("root", 0, BOOT_DISK).write(MARKER * (256 * MIB // len(MARKER)))
        self.protected = self.machine.add_disk("keep", 0, "ide-hd").write(os.urandom(256 * MIB))
        for disk in self.disk, self.protected:
            run("sfdisk", disk.path, stdin="label: gpt\nstart=2048\n")
        self.bmc = Bmc(server.lab, SensingSystem(self.machine))

    def enroll(self, *options):
        self._kept = Unchanged(self.protected)
        bmc = driver_options("redfish", address=self.bmc.url)
        self.server.enroll("--deploy-interface=ansible", *options, bmc=bmc, skip_block_devices=[{"serial": "keep"}])

    def order(self, verb, *arguments):
        """No verb may change the protected disk."""
        try:
            self.server.order(verb, *arguments)
        finally:
            self._kept.check()

    def deploy(self, image, *options, base_url=""):
        source = image_options(self.images / image, base_url)
        self.order("deploy", *source, "--root-device=serial=root", "--meta-data=hostname=played.example", *options)

    def expect_boot(self, config_drive):
        self.machine.expect("DEPLOYED-SYSTEM host played.example")
        self.machine.expect(f"DEPLOYED-SYSTEM config drive {config_drive}", 0)

    def expect_task(self, name):
        """Requires that a task changed the node. The disks alone could be the agent's work."""
        tasks = [it for it in self.server.cluster.log("conductor").split("TASK [") if re.match(rf"\w+ : {name}\]", it)]
        assert any("changed: [" in it.partition("PLAY ")[0] for it in tasks), f"task `{name}` changed nothing"


def test_whole_disk(node, server):
    """Cleaning with the tags zap and shred, a whole-disk image from the cache, and a rescue."""
    # With a protected disk, the clean playbook runs only if the node names it.
    node.enroll("--driver-info=ansible_clean_playbook=clean.yaml")
    node.order("clean", "--clean-step=erase_devices_metadata", "--clean-step=erase_devices")
    node.expect_task("wipe starts and ends of disks and partitions")
    node.expect_task("wipe general partition table metadata")
    node.expect_task("clean block devices")
    assert not re.search(MARKER + b"|EFI PART", node.disk.path.read_bytes()), "the disk still has its old content"

    node.order("provide")
    node.deploy("os-bios.qcow2")
    for task in "stream to target", "write configdrive", "soft power off":
        node.expect_task(task)
    node.expect_boot("/dev/vda2")

    password = "for the rescue"
    node.order("rescue", f"--password-file={server.cluster.write('password', password)}")
    askpass = server.lab.dir / server.lab.write("askpass", f"#!/bin/sh\necho {password}\n")
    askpass.chmod(0o700)
    ssh = ["ssh", "-F", "none", "-oStrictHostKeyChecking=accept-new", f"-oUserKnownHostsFile={server.lab.dir}/hosts"]
    env = {"SSH_ASKPASS": str(askpass), "SSH_ASKPASS_REQUIRE": "force"}
    found = output(server.cluster.run("/usr/bin/env", *ssh, f"rescue@{GUEST}", "findfs LABEL=config-2", env=env))
    assert found == "/dev/vda2\n", f"the rescue login found the config drive at {found!r}"


def test_partition(node):
    """A partition image with swap and GRUB, as user root, and a playbook that powers off."""
    info = ["--driver-info=ansible_username=root", "--driver-info=ansible_shutdown_playbook=poweroff.yaml"]
    node.enroll("--automated-clean=false", *info)
    node.order("provide")
    node.deploy("partition.raw", "--image-type=partition", "--swap-mb=16")
    for task in "make swap", "install grub to disk":
        node.expect_task(task)
    assert node.bmc.system.shutdowns == 1, "the machine did not power itself off"
    node.expect_boot("/dev/vda2")


# Version 2.19 rejects the tasks that download a qcow2 image.
@pytest.mark.parametrize("ansible_core", ["2.18.19"])
def test_qcow2(node, server):
    """A qcow2 image from its origin, which the ramdisk converts, with ansible-core 2.18."""
    node.enroll("--automated-clean=false")
    node.order("provide")
    node.deploy("os-bios.qcow2", "--image-download-source=http", base_url=server.lab.serve_files(node.images, HOST))
    node.expect_task("convert and write")
    node.expect_boot("/dev/vda2")


def test_old_config_drive(node, server):
    """A config drive on the protected disk, which the playbooks would overwrite, is kept."""
    iso = server.lab.dir / "old.iso"
    run("xorriso", "-as", "mkisofs", "-V", "config-2", "-o", iso, HERE / "poweroff.yaml")
    run("dd", f"if={iso}", f"of={node.protected.path}", "bs=1M", "seek=1", "conv=notrunc")
    node.enroll("--automated-clean=false")
    node.order("provide")
    node.deploy("os-bios.qcow2")
    node.expect_task("stream to target")
    node.expect_boot("/dev/vda2")
