"""What a machine's previous owner has done, and what its node and its disks must show afterwards."""

import re
from collections.abc import Mapping, Sequence

from tests.testbed.checks import check
from tests.testbed.vm.disks import FALLBACK, MIB, Disk, announcement
from tests.testbed.vm.ramdisks import KERNEL_ARGUMENTS
from tests.testbed.vm.server import NODE, Server

MARKER = b"data of a tenant" * 256
SCRIPT_START = """#!/bin/sh
export PATH=/bin
mount -t proc proc /proc; mount -t sysfs sysfs /sys; mount -t devtmpfs dev /dev; mount -t tmpfs run /run
modprobe -a -q virtio_pci virtio_blk md-mod raid0 raid1
[ ! -d /sys/firmware/efi ] || { modprobe efivarfs; mount -t efivarfs vars /sys/firmware/efi/efivars; }
"""
# The kernel arguments that run the file /script in place of the ramdisk's init.
SCRIPT_ARGUMENTS = "console=ttyS0", "quiet", "rdinit=/script", KERNEL_ARGUMENTS


def run_script(server: Server, script: str, files: Mapping[str, bytes] = {}) -> str:
    """Runs a shell script on the machine, as its previous owner would. Returns the console."""
    script = f"{SCRIPT_START}(set -e\n{script}\n)\nstatus=$?; sync; echo script ended: $status; sleep 999\n"
    machine = server.machine
    machine.power_on(*server.direct_boot(SCRIPT_ARGUMENTS, {**files, "script": script.encode()}))
    machine.expect(r"script ended: \d")
    machine.power_off()
    check("script ended: 0" in machine.console(), f"the script failed:\n{machine.console()}")
    return machine.console()


def new_image(server: Server, name: str, loaders: Sequence[str] = (FALLBACK,)) -> str:
    """Returns the option that deploys a new image of this name."""
    return f"--image={Disk(server.lab.dir / f'{name}.image').create(8 * MIB).install(name, loaders).path}"


def expect_warning(server: Server, *words: str) -> None:
    warnings = server.status().get("warnings", [])
    check(any(all(word in it for word in words) for it in warnings), f"no warning has {words}: {warnings}")


def expect_report(server: Server, **outcomes: Sequence[str]) -> None:
    """The last erase report lists exactly these media, by serial number or else by device."""
    media = server.cluster.json("node", "erase-report", NODE)["media"]
    is_named = re.compile("/dev/(md|mmcblk|pmem)").match
    found = [(it["device"] if is_named(it.get("device", "")) else it.get("serial"), it["outcome"]) for it in media]
    expected = [(name, outcome) for outcome, names in outcomes.items() for name in names]
    check(sorted(found, key=str) == sorted(expected, key=str), f"expected {expected} in the report: {media}")


def expect_system(server: Server, name: str) -> None:
    server.machine.expect("HAS BOOTED")
    booted = re.findall(r"SYSTEM (\S+) HAS BOOTED", server.machine.console())
    check(booted == [name], f"the machine has booted {booted}, not {name}")


def expect_blank(*disks: Disk) -> None:
    for disk in disks:
        check(not disk.signatures(), f"{disk.path.name} still has {disk.signatures()}")
        check(not disk.holds(MARKER) and not disk.holds(announcement("old")), f"{disk.path.name} has old data")
