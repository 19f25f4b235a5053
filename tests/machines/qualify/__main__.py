"""Qualifies simulated and virtual machines, and judges by their BMCs and disks."""

import sys

from tests.testbed.vm import suite

from . import simulated, virtual
from .server import Bench

SCENARIOS = [
    simulated.consent,
    simulated.failures,
    simulated.odd_bmc,
    simulated.timeout,
    simulated.old_mirror,
    simulated.interrupts,
    virtual.secure_boot,
    virtual.bios_by_network,
    virtual.proxy_and_console,
    virtual.large_sectors,
]

sys.exit(suite.main("qualify", __doc__, SCENARIOS, Bench))
