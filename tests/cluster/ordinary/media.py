"""Drives and volumes as sparse files, and the names of their contents."""

import os
import struct
from pathlib import Path

from ..model.disks import IMAGE_BYTES, MIB, SECTOR, Disk, image

BUILDS = {"old": 1, "new": 2}
ZEROS = bytes(IMAGE_BYTES)


class Medium(Disk):
    """A drive or a volume. It starts blank."""

    def __init__(self, directory: Path, serial: str, size: int, wwn: str, model: str, bus: str = "") -> None:
        self.path, self.serial = directory / f"{serial}.img", serial
        self.wwn, self.model, self.bus = wwn, model, bus
        self.path.touch()
        self.resize(size)

    def resize(self, size: int) -> None:
        self.size = size
        os.truncate(self.path, size)

    def attach(self, slot: Path) -> None:
        slot.symlink_to(self.path)
        record = {"SERIAL_SHORT": self.serial, "WWN": self.wwn, "MODEL": self.model, "BUS": self.bus}
        slot.with_suffix(".udev").write_text("".join(f"E:ID_{key}={value}\n" for key, value in record.items()))

    def detach(self) -> None:
        """Takes the medium from a running agent, and keeps its bytes."""
        self.path = self.path.rename(self.path.with_suffix(".removed"))

    def fill(self, content: str) -> None:
        if content == "data":
            for offset, data in self._data().items():
                self.write(offset, data)
        elif content != "blank":
            self.write(0, image(BUILDS[content]))

    def content(self) -> str:
        """Returns `old` or `new` for an image, `data`, `blank` if no metadata is left, or else `damaged`."""
        if all(self._read(offset, len(data)) == data for offset, data in self._data().items()):
            return "data"
        if self.is_bootable():
            found = self.build()
            return next((name for name, build in BUILDS.items() if build == found), "damaged")
        is_blank = self._read(0, IMAGE_BYTES) == ZEROS and not any(self._read(self.size - SECTOR, SECTOR))
        return "blank" if is_blank else "damaged"

    def is_zeroed(self) -> bool:
        return not self._checksums()

    def _data(self) -> dict[int, bytes]:
        """Returns an LVM physical volume, by offset. Only a full erasure reaches the mark in its middle."""
        label = struct.pack("<8sQII8s32s", b"LABELONE", 1, 0, 32, b"LVM2 001", self.serial.zfill(32).encode())
        mark = f"data on {self.serial}".encode()
        return {SECTOR: label, MIB: mark, self.size // 2: mark, self.size - SECTOR: mark}
