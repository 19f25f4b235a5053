"""Boots the deploy ramdisk on used machines, and judges by their disks and by what they boot."""

import sys

import booting
import cleaning
import consoles
import rebuilding
from server import Ramdisk, Server
from tests.testbed.vm import suite

SCENARIOS = [
    cleaning.foreign_arrays,
    cleaning.own_array,
    cleaning.forgotten_media,
    cleaning.changing_disks,
    rebuilding.moved_disks,
    rebuilding.swapped_disks,
    booting.boot_order,
    booting.full_nvram,
    booting.ipmi_and_iscsi,
    consoles.console_log,
]

if __name__ == "__main__":
    sys.exit(suite.main("used-servers", __doc__, SCENARIOS, lambda lab, it: Server(lab, Ramdisk(lab, it))))
