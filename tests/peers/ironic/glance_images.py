"""Builds small disk images and uploads them to Glance with openstacksdk."""

import json
import random
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from tests.testbed.processes import run

MIB = 1 << 20
SECTOR_BYTES = 512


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


def upload(cloud: Any, file: Path, disk_format: str, visibility: str = "public", **properties: str) -> str:
    """Creates an image and uploads its data, like `openstack image create --file`. Returns the image id."""
    image = cloud.image.create_image(
        file.stem,
        filename=str(file),
        disk_format=disk_format,
        container_format=disk_format if disk_format in ("aki", "ari", "ami") else "bare",
        visibility=visibility,
        allow_duplicates=True,
        **properties,
    )
    status = cloud.image.get_image(image.id).status
    assert status == "active", f"{file.name} is {status} after the upload"
    return str(image.id)


def upload_kernel_and_ramdisk(cloud: Any, home: Path) -> dict[str, str]:
    """Uploads placeholders for a kernel and a ramdisk. Returns the image properties that refer to them."""
    properties = {}
    for name, disk_format in [("kernel", "aki"), ("ramdisk", "ari")]:
        file = home / f"{name}.{disk_format}"
        file.write_bytes(random.Random(name).randbytes(4096))
        properties[f"{name}_id"] = upload(cloud, file, disk_format)
    return properties
