"""Marked images, and sparse files as disks."""

import errno
import os
import re
import struct
import zlib
from pathlib import Path
from typing import NamedTuple

SECTOR = 512
BLOCK = 1 << 16
MIB = 1 << 20
GIB = 1 << 30
IMAGE_BYTES = 3 * MIB
PARTITION_TABLE = 446
BOOT_SIGNATURE = b"\x55\xaa"
# No operation writes this much, except for a full erasure.
FILLED_BYTES = 256 * MIB


def image(build: int) -> bytes:
    """Returns a BIOS-bootable image with one partition, marked in each of its MiB."""
    data = bytearray(IMAGE_BYTES)
    data[:440] = b"\xeb\x63".ljust(440, b"\x90")
    struct.pack_into("<B3xB3xII", data, PARTITION_TABLE, 0x80, 0x83, MIB // SECTOR, 2 * MIB // SECTOR)
    data[510:SECTOR] = BOOT_SIGNATURE
    for offset in range(BLOCK, IMAGE_BYTES, MIB):
        data[offset : offset + SECTOR] = f"build-{build}".encode().ljust(SECTOR)
    return bytes(data)


def user_data(mark: str) -> str:
    return f"#cloud-config\nhostname: {mark}\n"


class Change(NamedTuple):
    """The offsets of the blocks that have changed, and of those among them that are now zeros."""

    blocks: frozenset[int]
    zeroed: frozenset[int]


class Disk:
    """A disk that starts with an earlier owner's system and data."""

    def __init__(self, directory: Path, serial: str, size: int) -> None:
        self.path, self.serial, self.size = directory / f"{serial}.img", serial, size
        self.wwn = f"0x5000c500{zlib.crc32(serial.encode()):08x}"
        self.path.write_bytes(image(0)[: 2 * BLOCK])
        os.truncate(self.path, size)
        self.write_user_data()

    def attach(self, slot: Path) -> None:
        slot.symlink_to(self.path)
        record = f"E:ID_SERIAL_SHORT={self.serial}\nE:ID_WWN={self.wwn}\nE:ID_MODEL=Simulated\n"
        slot.with_suffix(".udev").write_text(record)

    def write_user_data(self) -> None:
        """Makes the disk differ from every image, so that a repeated write is visible."""
        with self.path.open("r+b") as file:
            file.seek(MIB + BLOCK)
            file.write(f"user data on {self.serial}".encode())
        self._seen = self._checksums()

    @property
    def middle(self) -> int:
        """The offset of a block that only a full erasure reaches."""
        return self.size // 2 // BLOCK * BLOCK

    def write_deep_data(self) -> None:
        self.write(self.middle, f"deep data on {self.serial}".encode())
        self._seen[self.middle] = zlib.crc32(self._read(self.middle, BLOCK))

    def clear(self) -> None:
        """Makes it a new, blank disk."""
        os.truncate(self.path, 0)
        os.truncate(self.path, self.size)
        self._seen = {}

    def write(self, offset: int, data: bytes) -> None:
        with self.path.open("r+b") as file:
            os.pwrite(file.fileno(), data, offset)

    def erase_metadata(self) -> None:
        for offset in 0, self.size - MIB:
            self.write(offset, bytes(MIB))

    def erase(self) -> None:
        for offset in self._checksums():
            self.write(offset, bytes(min(BLOCK, self.size - offset)))

    def is_filled(self) -> bool:
        """Whether the agent has overwritten much of the file, which is then slow to read."""
        return self.path.stat().st_blocks * SECTOR > FILLED_BYTES

    def compact(self) -> None:
        """Makes a filled file sparse again. Its last change must have been taken."""
        if self.is_filled():
            blocks = {offset: self._read(offset, BLOCK) for offset in self._seen}
            os.truncate(self.path, 0)
            os.truncate(self.path, self.size)
            for offset, data in blocks.items():
                self.write(offset, data)

    def add_partition(self, data: bytes) -> None:
        """Puts the data into a second partition, in the last 64 MiB."""
        start = self.size - 64 * MIB
        self.write(start, data)
        self.write(PARTITION_TABLE + 16, struct.pack("<4xB3xII", 0x83, start // SECTOR, 63 * MIB // SECTOR))

    def take_change(self) -> bool:
        """Returns whether the content has changed since the last call."""
        return bool(self.take_changed_blocks().blocks)

    def take_changed_blocks(self) -> Change:
        before, self._seen = self._seen, self._checksums()
        blocks = frozenset(offset for offset, _ in before.items() ^ self._seen.items())
        return Change(blocks, blocks.difference(self._seen))

    def used_blocks(self) -> frozenset[int]:
        """Returns the offsets of the blocks that were not zeros when the last change was taken."""
        return frozenset(self._seen)

    def boot_blocks(self) -> frozenset[int]:
        """Returns the used blocks with the partition table, the boot code and the config drives."""
        extents = [range(SECTOR), *(extent for extent, _ in self._config_drives())]
        return frozenset(offset for offset in self._seen if any(offset in extent for extent in extents))

    def is_bootable(self) -> bool:
        return self._read(510, 2) == BOOT_SIGNATURE

    def is_blank(self) -> bool:
        """The disk of a replaced system cannot boot, but is not blank."""
        return self._read(0, MIB) == bytes(MIB)

    def build(self) -> int | None:
        """Returns the build of which the disk holds an exact copy, apart from added partitions."""
        data = self._read(0, IMAGE_BYTES)
        if not (mark := re.match(rb"build-(\d+)", data[BLOCK:])):
            return None
        expected, added = image(int(mark[1])), PARTITION_TABLE + 16
        return int(mark[1]) if (data[:added], data[510:]) == (expected[:added], expected[510:]) else None

    def config_drive(self) -> str:
        """Returns the marks in the user data of the disk's config drives."""
        return ",".join(mark for _, mark in self._config_drives())

    def _config_drives(self) -> list[tuple[range, str]]:
        drives = []
        for start, sectors in struct.iter_unpack("<8xII", self._read(PARTITION_TABLE, 64)):
            data = self._read(start * SECTOR, min(sectors * SECTOR, MIB))
            if b"config-2" in data and (mark := re.search(rb"drive-\d+", data)):
                drives.append((range(start * SECTOR, (start + sectors) * SECTOR), mark[0].decode()))
        return drives

    def _read(self, offset: int, length: int) -> bytes:
        with self.path.open("rb") as file:
            return os.pread(file.fileno(), length, offset)

    def _checksums(self) -> dict[int, int]:
        """Returns the checksum of each block that is not zero, by offset."""
        checksums: dict[int, int] = {}
        offset, zero = 0, bytes(BLOCK)
        with self.path.open("rb") as file:
            while True:
                try:
                    offset = os.lseek(file.fileno(), offset, os.SEEK_DATA) // BLOCK * BLOCK
                except OSError as error:
                    if error.errno == errno.ENXIO:
                        return checksums
                    raise
                if (block := os.pread(file.fileno(), BLOCK, offset)) != zero:
                    checksums[offset] = zlib.crc32(block)
                offset += BLOCK
