"""The media of a virtual machine, which are filled with a marker."""

import os
from dataclasses import dataclass
from pathlib import Path

from tests.testbed.checks import check
from tests.testbed.vm.disks import MIB
from tests.testbed.vm.qemu import VIRTIO, Machine

MARKER = b"data of a tenant"
BLOCK = 64 << 10
# A larger medium gets only one marked block in each MiB, so that its file stays sparse.
DENSE_LIMIT = 64 * MIB


@dataclass
class Medium:
    """The backing file of a disk or of an NVMe namespace."""

    path: Path
    serial: str
    size: int
    marked_bytes: int = 0

    def fill(self) -> None:
        """Writes the marker to empty blocks, which preserves partition tables and superblocks."""
        stride = BLOCK if self.size <= DENSE_LIMIT else MIB
        with open(self.path, "r+b") as file:
            for offset in range(0, self.size, stride):
                block = os.pread(file.fileno(), BLOCK, offset)
                if block == bytes(len(block)):
                    os.pwrite(file.fileno(), MARKER * (len(block) // len(MARKER)), offset)
        self.marked_bytes = self.search()
        check(self.marked_bytes, f"{self.path.name} has no room for the marker")

    def search(self) -> int:
        """Returns the number of bytes that hold the marker."""
        with open(self.path, "rb") as file:
            return len(MARKER) * sum(chunk.count(MARKER) for chunk in iter(lambda: file.read(MIB), b""))


class Media(list[Medium]):
    """All media of a machine. The first is a disk without a serial number, which cannot discard."""

    def __init__(self, machine: Machine) -> None:
        self._machine = machine
        machine.add("virtio-scsi-pci,id=scsi")
        self._attach("first", VIRTIO, "", options=",discard=ignore,detect-zeroes=off")

    def add_disk(self, device: str, serial: str, mib: int = 16, read_only: bool = False) -> Medium:
        return self._attach(serial, f"{device},serial={serial}", serial, mib, ",readonly=on" if read_only else "")

    def add_nvme_drive(self, serial: str) -> None:
        """Adds a subsystem without namespaces. Its controller has `serial` as its QEMU id."""
        subsystem = f"{serial}-subsystem"
        self._machine.add(f"nvme-subsys,id={subsystem}", f"nvme,id={serial},serial={serial},subsys={subsystem}")

    def add_namespace(self, serial: str, number: int, detached: bool = False) -> Medium:
        device = f"nvme-ns,bus={serial},nsid={number},detached={'on' if detached else 'off'}"
        return self._attach(f"{serial}-{number}", device, serial)

    def add_second_port(self, serial: str, number: int, address: str) -> Medium:
        """Gives an NVMe drive another controller at a PCI address, with a private namespace.

        The controller is part of the machine's disk SERIAL-NUMBER.
        """
        name = f"{serial}-{number}"
        medium = self._attach(name, f"nvme-ns,bus={serial}-b,nsid={number},shared=off", serial)
        controller = f"nvme,id={serial}-b,serial={serial},subsys={serial}-subsystem,addr={address}"
        self._machine.disks[name][:0] = ["-device", controller]
        return medium

    def fill(self) -> None:
        for medium in self:
            medium.fill()

    def _attach(self, name: str, device: str, serial: str, mib: int = 16, options: str = "") -> Medium:
        # Each size is unique, so it identifies the medium in a report. None is a whole number of
        # MiB, which exposes an erasure that drops the last partial buffer.
        size = mib * MIB + 4096 * (len(self) + 1)
        disk = self._machine.add_disk(name, size, device, options or ",detect-zeroes=unmap", has_serial=False)
        self.append(Medium(disk.path, serial, size))
        return self[-1]
