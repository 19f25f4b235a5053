"""A machine that QEMU runs directly, with any firmware and hardware. `Bmc` can control it."""

import re
import shutil
from collections.abc import Sequence
from pathlib import Path

from ..checks import wait_until
from ..processes import Process, kill, run
from .lab import Lab

BOOT_SECONDS = 600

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
    """A virtual machine, by default with one disk. Its console is cleared at each power-on."""

    def __init__(
        self, lab: Lab, firmware: str, hardware: Sequence[str] = (), fds: Sequence[int] = (), *, has_disk: bool = True
    ) -> None:
        self._lab, self._fds = lab, fds
        self._process: Process | None = None
        self._console = lab.dir / "console.log"
        self.disk = disk = lab.disk(1 << 30)
        drive = f"if=none,id=disk,format=raw,cache=unsafe,file={disk}"
        machine, code, variables = FIRMWARE[firmware]
        self._command = [
            *(["qemu-system-aarch64", "-cpu", "cortex-a57"] if machine == "virt" else ["qemu-system-x86_64"]),
            *f"-nodefaults -display none -machine {machine},accel=tcg -m 1536 -device virtio-rng-pci".split(),
            *["-serial", f"file:{self._console}"],
            *(["-drive", drive, "-device", "virtio-blk-pci,drive=disk,bootindex=1"] if has_disk else []),
            *hardware,
        ]
        if code:
            copy = shutil.copy(variables, lab.dir / "variables.fd")
            self._command += ["-drive", f"if=pflash,format=raw,readonly=on,file={code}"]
            self._command += ["-drive", f"if=pflash,format=raw,file={copy}"]
        if firmware == "secure-boot":
            self._command += ["-global", "driver=cfi.pflash01,property=secure,value=on"]

    def power_on(self, *arguments: str) -> None:
        self.power_off()
        self._console.write_bytes(b"")
        self._process = self._lab.spawn("qemu", [*self._command, *arguments], fds=self._fds)

    def power_off(self) -> None:
        if self._process:
            kill(self._process)

    def is_running(self) -> bool:
        return self._process is not None and self._process.poll() is None

    def console(self) -> str:
        return self._console.read_text(errors="replace")

    def expect(self, pattern: str, seconds: int = BOOT_SECONDS) -> None:
        """Waits until the console matches a regular expression."""
        wait_until(lambda: re.search(pattern, self.console()), f"`{pattern}` on the console", seconds)
