"""Builds small images, and reads simulated machines' disks with standard tools instead of Bessemer's parsers."""

import json
import random
import tempfile
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from tests.testbed.processes import run

MIB = 1 << 20
SECTOR_BYTES = 512
# ECMA-119: the primary volume descriptor is at 32 KiB, and its volume identifier at offset 40.
LABEL_OFFSET = 32768 + 40
CONFIG_DRIVE_LABEL = b"config-2"


@dataclass(frozen=True)
class Image:
    """An image file, and the bytes that a deployment must write to the image's root partition."""

    file: Path
    disk_format: str
    root: bytes


def whole_disk(home: Path, name: str, disk_format: str = "qcow2") -> Image:
    """Builds a disk with an MBR and one partition, `root`. The content depends on `name`, so no two images match."""
    root = random.Random(name).randbytes(2 * MIB)
    raw = home / f"{name}.raw"
    raw.write_bytes(b"\xeb\x63\x90".ljust(MIB, b"\0") + root + bytes(MIB))
    run("sfdisk", "--quiet", "--no-reread", "--no-tell-kernel", raw, stdin="label: dos\n1MiB,2MiB,L,*\n")
    file = home / f"{name}.{disk_format}"
    if file != raw:
        run("qemu-img", "convert", "-f", "raw", "-O", disk_format, raw, file)
    return Image(file, disk_format, root)


def file_system(home: Path, name: str) -> Image:
    """Builds a raw partition image: an ext4 file system with an EFI boot loader."""
    tree, file = home / f"{name}.tree", home / f"{name}.ext4"
    loader = tree / "boot/efi/EFI/BOOT/BOOTX64.EFI"
    loader.parent.mkdir(parents=True)
    loader.write_bytes(random.Random(name).randbytes(100_000))
    file.write_bytes(bytes(16 * MIB))
    run("mke2fs", "-q", "-F", "-t", "ext4", "-d", tree, file)
    return Image(file, "raw", file.read_bytes())


def partitions(disk: Path) -> list[dict[str, Any]]:
    """Returns the partition table entries in the format of `sfdisk --json`."""
    return list(json.loads(run("sfdisk", "--json", disk))["partitiontable"]["partitions"])


def named_partitions(disk: Path) -> dict[str, dict[str, Any]]:
    """Returns the partition table entries that have a name."""
    table = partitions(disk)
    # The whole-disk images have an MBR, whose entries have no names, and the root partition comes first.
    table[0].setdefault("name", "root")
    return {entry["name"]: entry for entry in table if "name" in entry}


def read(disk: Path, partition: dict[str, Any], length: int, offset: int = 0) -> bytes:
    with disk.open("rb") as file:
        file.seek(partition["start"] * SECTOR_BYTES + offset)
        return file.read(length)


def assert_deployed(disk: Path, image: Image) -> None:
    root = read(disk, named_partitions(disk)["root"], len(image.root))
    assert root == image.root, f"the root partition differs from {image.file.name}"


def iso_files(iso: bytes) -> dict[str, bytes]:
    """Returns the content of each file in an ISO 9660 volume, by path."""
    with tempfile.TemporaryDirectory(prefix="iso-") as directory:
        volume, tree = Path(directory) / "volume.iso", Path(directory) / "tree"
        volume.write_bytes(iso)
        run("xorriso", "-osirrox", "on", "-indev", volume, "-extract", "/", tree)
        return {str(path.relative_to(tree)): path.read_bytes() for path in tree.rglob("*") if path.is_file()}


def config_drive_files(disk: Path) -> dict[str, bytes]:
    """Returns the files of the disk's only config drive, which is found by its label as cloud-init finds it."""
    drives = [
        entry
        for entry in partitions(disk)
        if read(disk, entry, len(CONFIG_DRIVE_LABEL), LABEL_OFFSET) == CONFIG_DRIVE_LABEL
    ]
    assert len(drives) == 1, f"the disk has {len(drives)} config drives"
    return iso_files(read(disk, drives[0], drives[0]["size"] * SECTOR_BYTES))


def assert_config_drive(disk: Path, iso: bytes) -> dict[str, bytes]:
    """Checks that the disk's config drive has exactly the files of `iso`, byte for byte. Returns the files."""
    sent, written = iso_files(iso), config_drive_files(disk)
    different = sorted(path for path in sent.keys() | written.keys() if sent.get(path) != written.get(path))
    assert not different, f"config drive files are missing, added or changed: {different}"
    return written
