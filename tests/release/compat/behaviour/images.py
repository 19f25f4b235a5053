"""Disk images with reproducible content."""

import struct

MIB = 1 << 20
SECTOR = 512


def disk(label: str) -> bytes:
    """Returns a bootable raw image of 2 MiB, whose only partition is filled with `label`."""
    partition = struct.pack("<B3xB3xII", 0x80, 0xEF, MIB // SECTOR, MIB // SECTOR)
    boot_sector = (bytes(446) + partition).ljust(510, b"\0") + b"\x55\xaa"
    return boot_sector.ljust(MIB, b"\0") + (label.encode() * MIB)[:MIB]


DISKS = {f"{label}.raw": disk(label) for label in ("a", "b")}
