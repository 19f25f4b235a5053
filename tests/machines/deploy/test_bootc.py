"""A container from a real registry installs itself from the bootc ramdisk, and the result boots."""

import re
import shutil

import pytest

from tests.testbed import tools, web
from tests.testbed.processes import run
from tests.testbed.vm.disks import GIB, MIB
from tests.testbed.vm.ramdisks import BUILD_SECONDS, PACKAGES, build
from tests.testbed.vm.server import HOST, NODE

from .steps import (
    HERE,
    NO_CLEANING,
    OWNERS_KEY,
    add_disk,
    check_partition_table,
    config_drive,
    enroll,
    expect_system,
    undeploy,
)

# An emulated processor unpacks and installs a real image slowly.
INSTALL_SECONDS, OTHER_IMAGE_BOOT_SECONDS = 3600, 900
pytestmark = [pytest.mark.full(shard=8), pytest.mark.timeout(2 * INSTALL_SECONDS)]

PORT = 5000
BOOTABLE, ORDINARY = f"{HOST}:{PORT}/os:9", f"{HOST}:{PORT}/application:1"
HOST_NAME = "container.example"
DISK_BYTES = 24 * GIB


@pytest.fixture
def ramdisk(ramdisks, ramdisk_options):
    return ramdisks([*ramdisk_options, "--bootc"])


def push(directory, reference):
    copy = "skopeo", "copy", "--quiet", "--dest-tls-verify=false"
    run(*copy, f"dir:{directory}", f"docker://{reference}", seconds=BUILD_SECONDS)
    shutil.rmtree(directory)


def container_options(server, reference):
    keys = f"--bootc-authorized-keys={server.cluster.write('keys', OWNERS_KEY)}"
    return "--deploy-interface=bootc", f"--image=oci://{reference}", keys, config_drive(server, HOST_NAME)


def install(server, disk, *options):
    server.order("deploy", *container_options(server, BOOTABLE), *options)
    status = server.status()
    assert status["provision_state"] == "active"
    print(log := status["deployment"]["install"]["log"])
    assert "root file system was grown" in log
    check_partition_table(disk, "root")


def expect_stand_in(server, filesystem):
    """The stand-in's system boots, and finds what the installation was to leave."""
    expect_system(server, HOST_NAME)
    console = server.machine.console()
    for line in f"target-imgref {BOOTABLE}", f"authorized-keys {OWNERS_KEY}", f"root-type {filesystem}":
        assert f"bootc: {line}" in console
    assert int(re.findall(r"bootc: root-mib (\d+)", console)[0]) * MIB > 0.9 * DISK_BYTES


def test_bootc(server, pytestconfig):
    """The machine has 2 GiB of memory. Its disk holds a Btrfs that makes `mkfs.btrfs` fail unless it is erased."""
    tools.packages("docker-registry:docker-registry", "skopeo:skopeo", "mkfs.btrfs:btrfs-progs")
    lab, container = server.lab, server.lab.dir / "container"
    server.order_seconds = INSTALL_SECONDS
    server.start("uefi", cache={"http": {"insecure_registries": [f"{HOST}:{PORT}"]}})
    storage = f"{{filesystem: {{rootdirectory: {lab.dir}/registry}}}}"
    lab.write("registry.yml", f"version: 0.1\nstorage: {storage}\nhttp: {{addr: '{HOST}:{PORT}'}}\n")
    lab.serve("registry", ["docker-registry", "serve", "registry.yml"])
    lab.wait_until(lambda: web.is_listening(PORT, HOST), "the registry to listen")
    builder = HERE / "container/build", container, "--cache", PACKAGES
    if other_image := pytestconfig.getoption("bootc_image"):
        build("skopeo", "copy", "--quiet", other_image, f"dir:{container}")
    else:
        build(*builder, "--padding-mib", pytestconfig.getoption("bootc_padding_mib"))
    push(container, BOOTABLE)

    server.machine.hardware += ["-m", "2048"]
    disk = add_disk(server, size=DISK_BYTES)
    run(HERE / "container/build-used-disk", disk.path)
    enroll(server, NO_CLEANING, has_port=False)
    server.order("provide")
    if other_image:
        # It may lack Btrfs, so it gets its default file system.
        install(server, disk)
        server.machine.expect(re.escape(pytestconfig.getoption("bootc_console")), OTHER_IMAGE_BOOT_SECONDS)
        return
    install(server, disk, "--bootc-filesystem=btrfs")
    expect_stand_in(server, "btrfs")

    # A rebuild with a container without bootc changes no byte. The running system mounts the disk read-only.
    build(*builder, "--ordinary")
    push(container, ORDINARY)
    before = disk.digest()
    server.fail("rebuild", *container_options(server, ORDINARY), saying=["bootc"])
    assert server.cluster.state(NODE) == "deploy failed"
    assert disk.digest() == before, "the failed rebuild changed the disk"

    # A rebuild would keep Btrfs. Only a new deployment gets the default file system.
    undeploy(server)
    install(server, disk)
    expect_stand_in(server, "ext4")
