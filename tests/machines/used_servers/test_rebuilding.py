"""Tests in which a rebuild must leave other data, and the way back, intact."""

import pytest

from tests.testbed.vm.disks import GIB, Unchanged, announcement
from tests.testbed.vm.server import NODE

from .steps import MARKER, expect_blank, expect_report, expect_system, expect_warning, new_image

pytestmark = pytest.mark.full(shard=9)

# Cheap drives and bridges share such an id.
SCSI = "scsi-hd,bus=controller.0,wwn=0x5000c500a1b2c3d4"


def test_moved_disks(server):
    """Disks with one WWN swap their bays, an image does not fit the sectors, and the root disk is replaced."""
    server.start()
    server.machine.add("virtio-scsi-pci,id=controller")
    server.machine.add_disk("SYSTEM", device=f"{SCSI},bootindex=1")
    data = server.machine.add_disk("DATA", device=SCSI)
    server.enroll(disk_wait_seconds=5)
    server.order("deploy", "--provide", new_image(server, "first"), "--root-device=serial=SYSTEM")
    expect_system(server, "first")
    assert not server.status().get("warnings")
    kept = Unchanged(data.partition())

    server.machine.disks = dict(reversed(server.machine.disks.items()))
    second = new_image(server, "second")
    facts = server.cluster.json("node", "rebuild", NODE, second, "--dry-run")[0]["preview"]["facts"]
    server.order("rebuild", second, f"--expect={facts}")
    expect_system(server, "second")
    kept.check()

    # An image for another sector size is refused only when the agent sees its partition table.
    server.machine.disks["SYSTEM"][-1] += ",logical_block_size=4096,physical_block_size=4096"
    server.fail("rebuild", new_image(server, "third"), saying=["sector"])
    server.machine.disks["SYSTEM"][-1] = server.machine.disks["SYSTEM"][-1].partition(",logical_block_size")[0]
    server.order("abort")
    expect_system(server, "second")

    del server.machine.disks["SYSTEM"]
    replacement = server.machine.add_disk("NEW", 16 * GIB, f"{SCSI},bootindex=1")
    server.fail("rebuild", new_image(server, "fourth"), saying=["serial SYSTEM", "nothing was written"])
    # The default rule would take the smaller disk.
    server.order("rebuild", new_image(server, "fifth"), "--reset=root-disk", "--root-device=size=>= 8")
    expect_system(server, "fifth")
    assert replacement.holds(announcement("fifth")), "the new disk has no system"
    kept.check()


def test_swapped_disks(server):
    """A plain rebuild takes a blank replacement, and a cleaning names the disks that have left."""
    server.start()
    server.machine.add("virtio-scsi-pci,id=controller")
    root_bay, data_bay = "scsi-hd,bus=controller.0,scsi-id=0", "scsi-hd,bus=controller.0,scsi-id=1"
    root = server.machine.add_disk("ROOT1", device=root_bay)
    data = server.machine.add_disk("DATA1", device=data_bay)
    server.enroll(disk_wait_seconds=5)
    # Equal blank disks need no hint.
    server.order("deploy", "--provide", new_image(server, "new"))
    expect_system(server, "new")
    assert root.holds(announcement("new")), "the first disk has no system"
    kept = Unchanged(data.partition())

    # Ironic's rule would now take the data disk, which is smaller.
    del server.machine.disks["ROOT1"]
    root = server.machine.add_disk("ROOT2", 16 * GIB, root_bay)
    server.order("rebuild")
    expect_system(server, "new")
    assert root.holds(announcement("new")), "the replacement has no system"
    kept.check()

    del server.machine.disks["DATA1"]
    data = server.machine.add_disk("DATA2", device=data_bay).write(MARKER)
    server.order("undeploy")
    expect_report(server, erased=["ROOT2", "DATA2"], skipped=["ROOT1", "DATA1"])
    expect_warning(server, "unerased", "serial ROOT1", "serial DATA1")
    expect_blank(root, data)
    assert not root.holds(announcement("new")), "the replacement still has its system"
