"""A virtual server with any disks, and a cluster of its own."""

import json
import re
import shutil
import socket
import subprocess
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from disks import FALLBACK, GIB, MIB, Disk
from tests.testbed import web
from tests.testbed.checks import Failure, check, wait_until
from tests.testbed.cluster import Cluster
from tests.testbed.processes import run
from tests.testbed.redfish import Bmc, CallbackSystem
from tests.testbed.vm.lab import Lab
from tests.testbed.vm.qemu import BOOT_SECONDS, Machine, tap
from tests.testbed.vm.ramdisks import KERNEL_ARGUMENTS

NODE = "vm"
MAC = "52:54:00:77:00:01"
HOST = "10.77.0.1"
VIRTIO = "virtio-blk-pci"

SCRIPT_START = """#!/bin/sh
export PATH=/bin
mount -t proc proc /proc; mount -t sysfs sysfs /sys; mount -t devtmpfs dev /dev; mount -t tmpfs run /run
modprobe -a -q virtio_pci virtio_blk md-mod raid0 raid1
[ ! -d /sys/firmware/efi ] || { modprobe efivarfs; mount -t efivarfs vars /sys/firmware/efi/efivars; }
"""

Json = dict[str, Any]


class Ramdisk:
    """The deploy ramdisk, unpacked on the host to save an emulated processor the time."""

    def __init__(self, lab: Lab, directory: Path) -> None:
        self.directory = directory
        self._archive = lab.dir / "original-initramfs"
        run("zstd", "--quiet", "--decompress", "--force", directory / "initramfs.zst", "-o", self._archive)

    def arguments(self, lab: Lab, words: Sequence[str], files: Mapping[str, bytes]) -> list[str]:
        """Returns QEMU's arguments for a direct boot, with more files in the root directory."""
        for name, content in files.items():
            (lab.dir / name).write_bytes(content)
            (lab.dir / name).chmod(0o755)
        archive = shutil.copy(self._archive, lab.dir / "initramfs")
        with open(archive, "ab") as file:
            names = "\n".join(files).encode()
            subprocess.run(["cpio", "--quiet", "-oH", "newc"], input=names, stdout=file, cwd=lab.dir, check=True)
        kernel = self.directory / "vmlinuz"
        return ["-kernel", str(kernel), "-initrd", str(archive), "-append", " ".join([*words, KERNEL_ARGUMENTS])]


class Server:
    """Changes to the hardware take effect at the next power-on.

    No disk has a boot index, with which QEMU would replace the firmware's boot order.
    """

    def __init__(self, lab: Lab, ramdisk: Ramdisk) -> None:
        self.lab, self.ramdisk = lab, ramdisk
        self.hardware: list[str] = []
        # QEMU's arguments for each disk, by its id, in the order of detection.
        self.disks: dict[str, list[str]] = {}
        # Further files and kernel arguments for each boot of the agent.
        self.files: dict[str, bytes] = {}
        self.kernel_arguments: list[str] = []

    def start(self, firmware: str = "bios", *, has_dhcp: bool = True) -> None:
        """Builds the machine and starts the cluster."""
        self.firmware = firmware
        self.machine = Machine(self.lab, firmware, has_disk=False)
        self.card = tap(self.lab, "lan", MAC, f"{HOST}/24")
        if has_dhcp:
            self.lab.dhcp("dhcp-range=10.77.0.100,10.77.0.100")
        self.cluster = cluster = self.lab.enter_context(Cluster(directory=self.lab.dir / "cluster", host=HOST))
        cluster.cli_seconds += 2 * BOOT_SECONDS
        self.http = cluster.address("conductor/http")
        http = {"listen": self.http, "ramdisk_dir": str(self.ramdisk.directory), "insecure": True}
        cluster.start_all(conductor={"http": http})

    def enroll(self, driver: str = "redfish", driver_info: Mapping[str, object] = {}, **properties: object) -> None:
        self._check_hardware()
        if driver == "redfish":
            mode = "Legacy" if self.firmware == "bios" else "UEFI"
            bmc = Bmc(self.lab, CallbackSystem(self._boot, self.machine.power_off, mode))
            driver_info = {"address": bmc.url, "username": "test", "password": "test"}
        options = [f"--driver={driver}", "--boot-interface=ipxe", f"--port={MAC}"]
        options += [f"--driver-info={driver}_{key}={value}" for key, value in driver_info.items()]
        options += [f"--property={key}={json.dumps(value)}" for key, value in properties.items()]
        self.cluster.cli("node", "create", f"--name={NODE}", *options)
        self.order("manage")

    def add(self, *devices: str) -> None:
        for device in devices:
            self.hardware += ["-device", device]

    def add_disk(self, serial: str, size: int = 8 * GIB, device: str = VIRTIO, options: str = "") -> Disk:
        """`options` are for the drive. With an empty `device`, the disk is not plugged in."""
        disk = Disk(self.lab.dir / f"{serial}.raw", serial).create(size)
        drive = f"if=none,id={serial},format=raw,cache=unsafe,discard=unmap,file={disk.path},file.locking=off"
        self.disks[serial] = ["-drive", drive + options]
        if device:
            has_serial = not device.startswith("sd-card")
            self.disks[serial] += ["-device", f"{device},drive={serial}" + (f",serial={serial}" if has_serial else "")]
        return disk

    def monitor(self, command: str) -> None:
        with socket.socket(socket.AF_UNIX) as connection:
            connection.connect(str(self.lab.dir / "monitor"))
            connection.sendall(f"{command}\n".encode())
            output = b""
            while output.count(b"(qemu)") < 2:
                check(received := connection.recv(4096), f"QEMU has ended: {output!r}")
                output += received

    def power_on(self, *arguments: str) -> None:
        disks = [word for words in self.disks.values() for word in words]
        (self.lab.dir / "monitor").unlink(missing_ok=True)
        monitor = ["-monitor", f"unix:{self.lab.dir}/monitor,server,nowait"]
        self.machine.power_on(*self.hardware, *self.card, *disks, *monitor, *arguments)

    def run_script(self, script: str, files: Mapping[str, bytes] = {}) -> str:
        """Runs a shell script on the machine, as its previous owner would. Returns the console."""
        script = f"{SCRIPT_START}(set -e\n{script}\n)\nstatus=$?; sync; echo script ended: $status; sleep 999\n"
        words = ["console=ttyS0", "quiet", "rdinit=/script"]
        self.power_on(*self.ramdisk.arguments(self.lab, words, {**files, "script": script.encode()}))
        self.machine.expect(r"script ended: \d")
        self.machine.power_off()
        check("script ended: 0" in self.machine.console(), f"the script failed:\n{self.machine.console()}")
        return self.machine.console()

    def image(self, name: str, loaders: Sequence[str] = (FALLBACK,), size: int = 8 * MIB) -> str:
        """Returns the option that deploys a new image of this name."""
        return f"--image={Disk(self.lab.dir / f'{name}.image').create(size).install(name, loaders).path}"

    def order(self, verb: str, *arguments: str, status: int = 0) -> None:
        timeout = f"--timeout={2 * BOOT_SECONDS}s"
        self.cluster.cli("node", *verb.split(), NODE, *arguments, "--wait", timeout, status=status)

    def fail(self, verb: str, *arguments: str, saying: Sequence[str]) -> None:
        """Gives an order that must fail, with all of these words in the node's error."""
        self.order(verb, *arguments, status=1)
        error = json.dumps(self.status().get("last_error"))
        check(all(it in error for it in saying), f"expected {saying} in the error: {error}")
        print(f"  {verb} failed as expected: {error}")

    def status(self) -> Json:
        return dict(self.cluster.json("node", "show", NODE)["status"])

    def expect_warning(self, *words: str) -> None:
        warnings = self.status().get("warnings", [])
        check(any(all(word in it for word in words) for it in warnings), f"no warning has {words}: {warnings}")

    def expect_no_warning(self) -> None:
        check(not self.status().get("warnings"), f"unexpected warnings: {self.status().get('warnings')}")

    def expect_report(self, **outcomes: Sequence[str]) -> None:
        """The last erase report lists exactly these media, by serial number or else by device."""
        media = self.cluster.json("node", "erase-report", NODE)["media"]
        is_named = re.compile("/dev/(md|mmcblk|pmem)").match
        found = [(it["device"] if is_named(it.get("device", "")) else it.get("serial"), it["outcome"]) for it in media]
        expected = [(name, outcome) for outcome, names in outcomes.items() for name in names]
        check(sorted(found, key=str) == sorted(expected, key=str), f"expected {expected} in the report: {media}")

    def expect_system(self, name: str) -> None:
        self.machine.expect("HAS BOOTED")
        booted = re.findall(r"SYSTEM (\S+) HAS BOOTED", self.machine.console())
        check(booted == [name], f"the machine has booted {booted}, not {name}")

    def _check_hardware(self) -> None:
        """Fails early if QEMU refuses a device. An order would wait for its timeout instead."""
        self.power_on("-S")
        wait_until(lambda: (self.lab.dir / "monitor").exists() or self.lab.log("qemu"), "QEMU to start")
        try:
            self.monitor("info status")
        except OSError as error:
            raise Failure(f"QEMU does not start: {self.lab.log('qemu')}") from error
        self.machine.power_off()

    def _boot(self, target: str, url: str) -> None:
        """Replaces iPXE with a direct boot of the kernel, which is faster."""
        if target != "Pxe":
            return self.power_on()
        script = web.request("GET", f"http://{self.http}/v1/boot.ipxe?mac={MAC}").body.decode()
        words = re.findall(r"initrd=initrd (.*) \|\|", script)
        arguments = self.ramdisk.arguments(self.lab, words + self.kernel_arguments, self.files)
        return self.power_on(*(arguments if words else []))


class Unchanged:
    """Remembers the contents of disks that must survive."""

    def __init__(self, *disks: Disk) -> None:
        self._digests = [(disk, disk.digest()) for disk in disks]

    def check(self) -> None:
        for disk, digest in self._digests:
            check(disk.digest() == digest, f"{disk.path.name} was written to")
