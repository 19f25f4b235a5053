"""A virtual server whose media are filled with a marker, enrolled in a cluster of its own."""

import json
import os
import re
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from tests.testbed import web
from tests.testbed.checks import check
from tests.testbed.cluster import Cluster
from tests.testbed.redfish import Bmc, CallbackSystem
from tests.testbed.vm.lab import Lab
from tests.testbed.vm.qemu import BOOT_SECONDS, Machine, tap
from tests.testbed.vm.tpm import Tpm

NODE = "vm"
MAC = "52:54:00:77:00:01"
HOST = "10.77.0.1"
MIB = 1 << 20
MARKER = b"data of a tenant"
BLOCK = 64 << 10
# A larger medium gets only one marked block in each MiB, so that its file stays sparse.
DENSE_LIMIT = 64 * MIB

Json = dict[str, Any]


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


class Server:
    """Changes to `hardware`, `kernel_arguments` and `tpm` take effect at the next power-on."""

    def __init__(self, lab: Lab, ramdisk: Path) -> None:
        self.lab, self._ramdisk = lab, ramdisk
        self.hardware = ["-device", "virtio-scsi-pci,id=scsi"]
        # The timer check fails on a busy host, and QEMU reports spurious errors with SATA queuing.
        self.kernel_arguments = ["libata.force=noncq"]
        self.tpm: Tpm | None = None
        self.media: list[Medium] = []
        self.machine = Machine(lab, "bios", tap(lab, "lan", MAC, f"{HOST}/24"))
        self.first_disk = self._create_medium(self.machine.disk, serial="")
        lab.dhcp("dhcp-range=10.77.0.100,10.77.0.100")
        bmc = Bmc(lab, CallbackSystem(self._power_on, self.machine.power_off, "Legacy"))

        self.cluster = cluster = lab.enter_context(Cluster(directory=lab.dir / "cluster", host=HOST))
        cluster.cli_seconds += BOOT_SECONDS
        http = {"listen": cluster.address("conductor/http"), "ramdisk_dir": str(ramdisk), "insecure": True}
        # Fast track saves a boot after each successful operation.
        cluster.start_all(conductor={"http": http})
        driver = ["--driver=redfish", "--boot-interface=ipxe"]
        info = [f"--driver-info=redfish_{it}" for it in (f"address={bmc.url}", "username=test", "password=test")]
        cluster.cli("node", "create", f"--name={NODE}", f"--port={MAC}", *driver, *info)
        self.verb("manage")

    def add_device(self, device: str) -> None:
        self.hardware += ["-device", device]

    def add_disk(self, device: str, serial: str, mib: int = 16, read_only: bool = False) -> Medium:
        return self._attach(serial, f"{device},serial={serial}", serial, mib, read_only)

    def add_nvme_drive(self, serial: str) -> None:
        """Adds a subsystem without namespaces. Its controller has `serial` as its QEMU id."""
        self.add_device(f"nvme-subsys,id={serial}-subsystem")
        self.add_device(f"nvme,id={serial},serial={serial},subsys={serial}-subsystem")

    def add_namespace(self, serial: str, number: int, detached: bool = False) -> Medium:
        device = f"nvme-ns,bus={serial},nsid={number},detached={'on' if detached else 'off'}"
        return self._attach(f"{serial}-{number}", device, serial)

    def add_second_port(self, serial: str, number: int, address: str) -> Medium:
        """Gives an NVMe drive another controller at a PCI address, with a private namespace."""
        self.add_device(f"nvme,id={serial}-b,serial={serial},subsys={serial}-subsystem,addr={address}")
        return self._attach(f"{serial}-{number}", f"nvme-ns,bus={serial}-b,nsid={number},shared=off", serial)

    def fill(self) -> None:
        for medium in self.media:
            medium.fill()

    def configure(self, *options: str, **properties: object) -> None:
        values = [f"--property={key}={json.dumps(value)}" for key, value in properties.items()]
        self.cluster.cli("node", "set", NODE, *options, *values)

    def verb(self, name: str, *arguments: str, status: int = 0) -> None:
        self.cluster.cli("node", *name.split(), NODE, *arguments, "--wait", f"--timeout={BOOT_SECONDS}s", status=status)

    def clean(self, *steps: str) -> None:
        self.verb("clean", *(f"--clean-step={it}" for it in steps))

    def fail_to_clean(self, step: str) -> str:
        """Runs a step that must fail, and returns the error. Leaves the node manageable and off."""
        self.verb("clean", f"--clean-step={step}", status=1)
        node = self.node()
        check(node["provision_state"] == "clean failed", f"the node is {node['provision_state']}")
        self.cluster.rest("DELETE", f"/v1/nodes/{NODE}/maintenance")
        self.verb("manage")
        self.verb("power off")
        print(f"  {step} failed as expected: {node['last_error']}")
        return str(node["last_error"])

    def node(self) -> Json:
        return dict(self.cluster.rest("GET", f"/v1/nodes/{NODE}"))

    def _attach(self, name: str, device: str, serial: str, mib: int = 16, read_only: bool = False) -> Medium:
        medium = self._create_medium(self.lab.dir / f"{name}.raw", serial, mib)
        options = "readonly=on" if read_only else "discard=unmap,detect-zeroes=unmap"
        self.hardware += ["-drive", f"if=none,id={name}-file,format=raw,cache=unsafe,file={medium.path},{options}"]
        self.add_device(f"{device},drive={name}-file")
        return medium

    def _create_medium(self, path: Path, serial: str, mib: int = 16) -> Medium:
        # Each size is unique, so it identifies the medium in a report. None is a whole number of
        # MiB, which exposes an erasure that drops the last partial buffer.
        medium = Medium(path, serial, mib * MIB + 4096 * (len(self.media) + 1))
        path.touch()
        os.truncate(path, medium.size)
        self.media.append(medium)
        return medium

    def _power_on(self, target: str, url: str) -> None:
        """Boots the kernel directly with the iPXE script's arguments, which is the fastest way."""
        script = web.request("GET", f"http://{self.cluster.address('conductor/http')}/v1/boot.ipxe?mac={MAC}")
        words = re.findall(r"initrd=initrd (.*) \|\|", script.body.decode()) + self.kernel_arguments
        files = ["-kernel", f"{self._ramdisk}/vmlinuz", "-initrd", f"{self._ramdisk}/initramfs.zst"]
        tpm = self.tpm.connect() if self.tpm else []
        self.machine.power_on(*self.hardware, *tpm, *files, "-append", " ".join(words))
