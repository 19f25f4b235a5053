"""Reads the disk of a simulated machine with standard tools, independently of Bessemer's own parsers."""

import subprocess
import tempfile
from pathlib import Path
from typing import Any

from glance_images import SECTOR_BYTES, Image, partitions

# ECMA-119: the primary volume descriptor is at 32 KiB, and its volume identifier at offset 40.
LABEL_OFFSET = 32768 + 40
CONFIG_DRIVE_LABEL = b"config-2"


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
        command: list[str | Path] = ["xorriso", "-osirrox", "on", "-indev", volume, "-extract", "/", tree]
        process = subprocess.run(command, capture_output=True, text=True)
        assert process.returncode == 0, process.stderr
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
