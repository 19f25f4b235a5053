"""Images with the two partition layouts of Windows boot, with the test system as their loader.

Windows finds its partitions by the ids of the disk and of the partitions, so these must not change.
"""

import json
import os
import struct

import pytest

from tests.testbed import tools
from tests.testbed.processes import run
from tests.testbed.vm.disks import GIB
from tests.testbed.vm.ramdisks import build

from .steps import HERE, NO_CLEANING, OWNERS_KEY, add_disk, deploy, enroll, start

pytestmark = pytest.mark.full(shard=8)

HOST_NAME = "windows.example"
SECTOR_BYTES = 512
# The offset of an ISO 9660 volume's primary descriptor.
DESCRIPTOR_OFFSET = 16 * 2048


@pytest.fixture(scope="module")
def windows_images(images):
    tools.packages("mkntfs:ntfs-3g", "bsdtar:libarchive-tools")
    build(HERE / "os/build-windows", images)
    return images


def partition_table(path):
    """Returns the kind, the disk's id, and all that `sfdisk` reports of each partition except its path."""
    table = json.loads(run("sfdisk", "--json", path))["partitiontable"]
    return table["label"], table["id"], [it | {"node": ""} for it in table["partitions"]]


def read_meta_data(disk, partition):
    """As Cloudbase-Init does, copies as many bytes as the ISO 9660 descriptor states, and unpacks them with bsdtar."""
    start, iso = partition["start"] * SECTOR_BYTES, disk.with_suffix(".iso")
    with open(disk, "rb") as file:
        descriptor = os.pread(file.fileno(), 132, start + DESCRIPTOR_OFFSET)
        assert descriptor.startswith(b"\x01CD001")
        blocks, block_bytes = struct.unpack_from("<80xI44xH", descriptor)
        assert blocks * block_bytes <= partition["size"] * SECTOR_BYTES
        iso.write_bytes(os.pread(file.fileno(), blocks * block_bytes, start))
    unpacked = disk.with_suffix(".config-drive")
    unpacked.mkdir()
    run("bsdtar", "-xf", iso, "-C", unpacked)
    return json.loads((unpacked / "openstack/latest/meta_data.json").read_text())


@pytest.mark.parametrize(
    ("name", "disk_bytes", "boot_mode"),
    [
        pytest.param("windows-gpt.vhdx", GIB, "uefi", id="gpt"),
        # An MBR addresses only 2 TiB, so the config drive cannot be at the end of this disk.
        pytest.param("windows-mbr.vhd", 3_000_592_982_016, "bios", id="mbr"),
    ],
)
def test_windows(server, windows_images, name, disk_bytes, boot_mode):
    start(server, windows_images)
    disk, image = add_disk(server, size=disk_bytes), windows_images / name
    enroll(server, NO_CLEANING)
    server.order("provide")
    deploy(server, image, HOST_NAME)
    assert server.status()["boot_mode"] == boot_mode
    if boot_mode == "uefi":
        # The image has no fallback loader, so it boots only by the entry that the agent adds.
        server.machine.expect('BdsDxe: starting .*"Windows Boot Manager"', 0)

    kind, disk_id, (*partitions, config_drive) = partition_table(disk.path)
    assert (kind, disk_id, partitions) == partition_table(image.with_suffix(".raw"))
    meta_data = read_meta_data(disk.path, config_drive)
    assert meta_data["hostname"] == HOST_NAME
    assert meta_data["public_keys"]["owner"] == OWNERS_KEY
