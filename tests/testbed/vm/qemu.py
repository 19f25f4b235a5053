"""A machine that QEMU runs directly, with any firmware and hardware."""

import re
import shutil
import socket
from collections.abc import Sequence
from pathlib import Path

from ..checks import Failure, wait_until
from ..processes import Process, kill, run
from .disks import GIB, Disk
from .lab import Lab
from .tpm import Tpm

BOOT_SECONDS = 600
VIRTIO = "virtio-blk-pci"
# With a boot index, QEMU replaces the firmware's own boot order.
BOOT_DISK = f"{VIRTIO},bootindex=1"
NETWORK_FIRST = "-set", "device.lan-card.bootindex=0"

# The machine type, and the firmware's code and variables.
FIRMWARE = {
    "bios": ("q35", "", ""),
    "uefi": ("q35", "/usr/share/OVMF/OVMF_CODE_4M.fd", "/usr/share/OVMF/OVMF_VARS_4M.fd"),
    "secure-boot": ("q35,smm=on", "/usr/share/OVMF/OVMF_CODE_4M.ms.fd", "/usr/share/OVMF/OVMF_VARS_4M.ms.fd"),
    "arm64": ("virt", "/usr/share/AAVMF/AAVMF_CODE.fd", "/usr/share/AAVMF/AAVMF_VARS.fd"),
    "arm64-secure-boot": ("virt", "/usr/share/AAVMF/AAVMF_CODE.fd", "/usr/share/AAVMF/AAVMF_VARS.ms.fd"),
}


def tap(lab: Lab, name: str, mac: str, *addresses: str) -> list[str]:
    """Creates a network with the test's addresses. Returns QEMU's arguments for a card on it."""
    run("ip", "tuntap", "add", "dev", name, "mode", "tap")
    lab.configure(name, *addresses)
    return card(name, f"tap,ifname={name},script=no,downscript=no", mac)


def card(name: str, backend: str, mac: str) -> list[str]:
    # A bond in mode 802.3ad uses only cards that report their speed.
    device = f"virtio-net-pci,id={name}-card,netdev={name},mac={mac},romfile=,speed=1000,duplex=full"
    return ["-netdev", f"{backend},id={name}", "-device", device]


def cd(iso: Path) -> list[str]:
    drive = f"if=none,id=cd,media=cdrom,readonly=on,format=raw,file={iso}"
    return ["-device", "virtio-scsi-pci", "-drive", drive, "-device", "scsi-cd,drive=cd,bootindex=0"]


def usb_stick(image: Path) -> list[str]:
    drive = f"if=none,id=stick,readonly=on,format=raw,file={image}"
    return ["-device", "qemu-xhci", "-drive", drive, "-device", "usb-storage,drive=stick,bootindex=0"]


class Machine:
    """It starts without disks and cards. Each power-on applies its attributes, and clears its console."""

    def __init__(self, lab: Lab) -> None:
        self.firmware = "bios"
        # QEMU's arguments, in the order of detection. Those of the disks are by name.
        self.hardware: list[str] = []
        self.cards: list[str] = []
        self.disks: dict[str, list[str]] = {}
        # The file descriptors that the arguments refer to.
        self.fds: Sequence[int] = ()
        self.tpm: Tpm | None = None
        self._lab = lab
        self._process: Process | None = None
        self._console, self._monitor = lab.dir / "console.log", lab.dir / "monitor"
        self._console.touch()

    def add(self, *devices: str) -> None:
        for device in devices:
            self.hardware += ["-device", device]

    def add_disk(
        self, name: str, size: int = 8 * GIB, device: str = VIRTIO, options: str = "", *, has_serial: bool = True
    ) -> Disk:
        """`name` is the serial number, and `options` are for the drive. An empty `device` leaves it unplugged."""
        disk = Disk(self._lab.dir / f"{name}.raw", name if has_serial else "").create(size)
        drive = f"if=none,id={name},format=raw,cache=unsafe,discard=unmap,file={disk.path},file.locking=off"
        self.disks[name] = ["-drive", drive + options]
        if device:
            self.disks[name] += ["-device", f"{device},drive={name}" + (f",serial={name}" if has_serial else "")]
        return disk

    def variables(self) -> Path:
        """Returns the variable store of the current UEFI firmware."""
        store = self._lab.dir / f"{self.firmware}.fd"
        if not store.exists():
            shutil.copy(FIRMWARE[self.firmware][2], store)
        return store

    def power_on(self, *arguments: str) -> None:
        self.power_off()
        self._console.write_bytes(b"")
        self._monitor.unlink(missing_ok=True)
        machine, code, _ = FIRMWARE[self.firmware]
        command = [
            *(["qemu-system-aarch64", "-cpu", "cortex-a57"] if machine == "virt" else ["qemu-system-x86_64"]),
            *f"-nodefaults -display none -machine {machine},accel=tcg -m 1536 -device virtio-rng-pci".split(),
            *["-serial", f"file:{self._console}", "-monitor", f"unix:{self._monitor},server,nowait"],
            *self.hardware,
            *self.cards,
            *(word for words in self.disks.values() for word in words),
            *(self.tpm.connect() if self.tpm else []),
        ]
        if code:
            command += ["-drive", f"if=pflash,format=raw,readonly=on,file={code}"]
            command += ["-drive", f"if=pflash,format=raw,file={self.variables()}"]
        if self.firmware == "secure-boot":
            command += ["-global", "driver=cfi.pflash01,property=secure,value=on"]
        self._process = self._lab.spawn("qemu", [*command, *arguments], fds=self.fds)

    def boot(self, target: str, url: str) -> None:
        """Powers on with a boot target of Redfish. `url` is that of the virtual CD, or empty."""
        if target == "Cd" and url:
            self.power_on(*cd(self._lab.download(url)))
        else:
            self.power_on(*(NETWORK_FIRST if target == "Pxe" else []))

    def power_off(self) -> None:
        if self._process:
            kill(self._process)

    def is_running(self) -> bool:
        return self._process is not None and self._process.poll() is None

    def check_hardware(self) -> None:
        """Fails early if QEMU refuses a device. An order would wait for its timeout instead."""
        self.power_on("-S")

        def responds() -> bool:
            try:
                self.monitor("info status")
            except OSError:
                if not self.is_running():
                    raise Failure(f"QEMU does not start: {self._lab.log('qemu')}") from None
                return False
            return True

        wait_until(responds, "QEMU to start")
        self.power_off()

    def monitor(self, command: str) -> None:
        """Runs a command of QEMU's monitor. Raises `OSError` if QEMU does not run."""
        with socket.socket(socket.AF_UNIX) as connection:
            connection.connect(str(self._monitor))
            connection.sendall(f"{command}\n".encode())
            output = b""
            while output.count(b"(qemu)") < 2:
                if not (received := connection.recv(4096)):
                    raise ConnectionError(f"QEMU has ended: {output!r}")
                output += received

    def console(self) -> str:
        return self._console.read_text(errors="replace")

    def expect(self, pattern: str, seconds: int = BOOT_SECONDS) -> None:
        """Waits until the console matches a regular expression."""
        wait_until(lambda: re.search(pattern, self.console()), f"`{pattern}` on the console", seconds)
