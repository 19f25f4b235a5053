"""Boots the deploy ramdisk on used machines, and judges by their disks and by what they boot."""

import sys
from pathlib import Path

import booting
import cleaning
import rebuilding
from server import Ramdisk, Server
from testbed.vm import suite

PLUGIN = Path(__file__).resolve().with_name("attach-volume")
SCENARIOS = [
    cleaning.foreign_arrays,
    cleaning.own_array,
    cleaning.forgotten_media,
    cleaning.changing_disks,
    rebuilding.moved_disks,
    booting.boot_order,
    booting.full_nvram,
    booting.ipmi_and_iscsi,
]

if __name__ == "__main__":
    options: list[str | Path] = ["--no-nic-firmware", "--program-package", "open-iscsi", "--step-plugin", PLUGIN]
    sys.exit(suite.main("used-servers", __doc__, SCENARIOS, options, lambda lab, it: Server(lab, Ramdisk(it))))
