"""A deploy ISO that has the cluster's addresses and authority built in, so that no conductor serves a ramdisk."""

import hashlib
import json
import ssl

import pytest

from tests.testbed.cluster import REPOSITORY
from tests.testbed.processes import run
from tests.testbed.vm.qemu import cd
from tests.testbed.vm.ramdisks import KERNEL_ARGUMENTS, Ramdisks, build
from tests.testbed.vm.server import HOST, MAC, NODE

from .steps import add_disk, check_no_partition_table, check_partition_table, deploy, enroll, start, undeploy


@pytest.fixture
def ramdisk():
    return None


def build_iso(server, options):
    cluster, directory = server.cluster, server.lab.dir / "ramdisk"
    authority = hashlib.sha256(ssl.PEM_cert_to_DER_cert(cluster.ca_file.read_text())).hexdigest()
    options += ("--append", f"{KERNEL_ARGUMENTS} bessemer.ca_sha256={authority}")
    for member in cluster.members:
        options += ("--api-url", cluster.url(member))
    build(REPOSITORY / "deploy/ramdisk/build", *Ramdisks().arguments(directory), *options)
    return directory / "bessemer-ramdisk.iso"


@pytest.mark.gate
def test_deploy(server, images, ramdisk_options):
    """From an empty disk to a system that prints its host name and key, and back, on a replicated cluster."""
    start(server, images, members=3, conductors=2)
    disk, iso = add_disk(server), build_iso(server, ramdisk_options)
    enroll(server, f"--driver-info=deploy_iso={server.lab.serve_files(iso.parent, HOST)}/{iso.name}")
    server.order("inspect")
    assert server.status()["inventory"]["disks"][0]["serial"] == disk.serial
    server.order("provide")
    assert server.cluster.state(NODE) == "available"

    step = {"step": "inject_files", "args": {"files": [{"path": "/EFI/rack", "content": "cmFjazE="}]}, "priority": 75}
    deploy(server, images / "os.qcow2", "first.example", f"--deploy-steps={json.dumps([step])}")
    # The firmware names the entry that it boots. The agent has made it of the image's BOOTX64.CSV.
    server.machine.expect('BdsDxe: starting .*"Deployed system"', 0)
    check_partition_table(disk, "ESP")
    assert run("mtype", "-i", f"{disk.path}@@1M", "::/EFI/rack") == "rack1"

    undeploy(server)
    check_no_partition_table(disk)


@pytest.mark.full(shard=8)
def test_firmware(server, ramdisk_options):
    """The ISO boots by BIOS and by UEFI. Its agent reaches the API, which knows no such machine."""
    server.start()
    iso = build_iso(server, ramdisk_options)
    for firmware in "bios", "uefi":
        server.machine.firmware = firmware
        server.machine.power_on(*cd(iso))
        server.machine.expect(f"refused.*{MAC}|{MAC}.*refused")
