"""Qualifies simulated and virtual machines, and judges by their BMCs and disks."""

import sys

from testbed.vm import suite

from . import guide, simulated, virtual
from .server import Bench

SCENARIOS = [
    simulated.consent,
    simulated.failures,
    simulated.interrupts,
    guide.guide,
    virtual.secure_boot,
    virtual.bios_by_network,
    virtual.proxy_and_console,
    virtual.large_sectors,
]
# The timer check fails on a busy host, and the rest is slow on an emulated processor.
KERNEL_ARGUMENTS = "no_timer_check cryptomgr.notests mitigations=off bessemer.lldp_wait=0"

sys.exit(suite.main("qualify", __doc__, SCENARIOS, ["--no-nic-firmware", "--append", KERNEL_ARGUMENTS], Bench))
