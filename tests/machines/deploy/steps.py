"""The steps and checks that the deployments share."""

import json
import os
import re
from pathlib import Path

from tests.testbed.checks import check
from tests.testbed.processes import run
from tests.testbed.vm.disks import GIB, Disk, image_options
from tests.testbed.vm.server import NODE, Server
from tests.testbed.vm.sushy import start_sushy

HERE = Path(__file__).resolve().parent
OWNERS_KEY = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIGJlc3NlbWVyLXRlc3Qta2V5LW5vdC1hLXNlY3JldC0x owner@example"
NO_CLEANING = "--automated-clean=false"
# The size of the partition table at each end of a disk.
TABLE_BYTES = 34 * 512


def start(server: Server, images: Path, *, has_dhcp: bool = True, members: int = 1, conductors: int = 1) -> None:
    cache = {"file_roots": [str(images)]}
    server.start("uefi", has_dhcp=has_dhcp, members=members, conductors=conductors, cache=cache)


def add_disk(server: Server, serial: str = "SN-A", size: int = GIB) -> Disk:
    index = len(server.machine.disks) + 1
    return server.machine.add_disk(serial, size, f"scsi-hd,bus=scsi.0,bootindex={index}")


def enroll(server: Server, *options: str, has_port: bool = True, **properties: object) -> None:
    server.enroll(*options, bmc=start_sushy(server.lab, server.machine), has_port=has_port, **properties)


def config_drive(server: Server, host_name: str) -> str:
    """Returns the option for a config drive with a host name and the owner's key."""
    meta_data = {"hostname": host_name, "name": NODE, "public_keys": {"owner": OWNERS_KEY}}
    return f"--config-drive={server.cluster.write('config-drive.json', json.dumps({'meta_data': meta_data}))}"


def deploy(server: Server, image: Path, host_name: str, *options: str) -> None:
    server.order("deploy", *image_options(image), config_drive(server, host_name), *options)
    expect_system(server, host_name)


def expect_system(server: Server, host_name: str) -> None:
    """Requires that the node is active, and that its system runs and has read the config drive."""
    check(server.cluster.state(NODE) == "active", f"the node is {server.cluster.state(NODE)}")
    server.machine.expect(re.escape(f"DEPLOYED-SYSTEM host {host_name} key {OWNERS_KEY}"))


def undeploy(server: Server) -> None:
    server.order("undeploy")
    check(server.cluster.state(NODE) == "available", f"the node is {server.cluster.state(NODE)}")


def check_partition_table(disk: Disk, partition: str) -> None:
    """The GPT reaches the end of the disk, and has the named partition and the config drive."""
    report = run("sgdisk", "--verify", "--print", disk.path)
    check(all(it in report for it in ("No problems found", partition, "config-2")), report)


def check_no_partition_table(disk: Disk) -> None:
    with open(disk.path, "rb") as file:
        for offset in 0, disk.path.stat().st_size - TABLE_BYTES:
            is_blank = os.pread(file.fileno(), TABLE_BYTES, offset) == bytes(TABLE_BYTES)
            check(is_blank, f"{disk.path.name} is not erased at byte {offset}")
