"""Scenarios in which a rebuild must leave other data, and the way back, intact."""

from cleaning import MARKER, expect_blank
from disks import GIB, announcement
from server import NODE, Server, Unchanged
from tests.testbed.checks import check

# Cheap drives and bridges share such an id.
SCSI = "scsi-hd,bus=controller.0,wwn=0x5000c500a1b2c3d4"


def moved_disks(server: Server) -> None:
    """Disks with one WWN swap their bays, an image does not fit the sectors, and the root disk is replaced."""
    server.start()
    server.add("virtio-scsi-pci,id=controller")
    server.add_disk("SYSTEM", device=f"{SCSI},bootindex=1")
    data = server.add_disk("DATA", device=SCSI)
    server.enroll(disk_wait_seconds=5)
    server.order("deploy", "--provide", server.image("first"), "--root-device=serial=SYSTEM")
    server.expect_system("first")
    server.expect_no_warning()
    kept = Unchanged(data.partition())

    server.disks = dict(reversed(server.disks.items()))
    second = server.image("second")
    facts = server.cluster.json("node", "rebuild", NODE, second, "--dry-run")[0]["preview"]["facts"]
    server.order("rebuild", second, f"--expect={facts}")
    server.expect_system("second")
    kept.check()

    # An image for another sector size is refused only when the agent sees its partition table.
    server.disks["SYSTEM"][-1] += ",logical_block_size=4096,physical_block_size=4096"
    server.fail("rebuild", server.image("third"), saying=["sector"])
    server.disks["SYSTEM"][-1] = server.disks["SYSTEM"][-1].partition(",logical_block_size")[0]
    server.order("abort")
    server.expect_system("second")

    del server.disks["SYSTEM"]
    replacement = server.add_disk("NEW", 16 * GIB, f"{SCSI},bootindex=1")
    server.fail("rebuild", server.image("fourth"), saying=["serial SYSTEM", "nothing was written"])
    # The default rule would take the smaller disk.
    server.order("rebuild", server.image("fifth"), "--reset=root-disk", "--root-device=size=>= 8")
    server.expect_system("fifth")
    check(replacement.holds(announcement("fifth")), "the new disk has no system")
    kept.check()


def swapped_disks(server: Server) -> None:
    """A plain rebuild takes a blank replacement, and a cleaning names the disks that have left."""
    server.start()
    server.add("virtio-scsi-pci,id=controller")
    root_bay, data_bay = "scsi-hd,bus=controller.0,scsi-id=0", "scsi-hd,bus=controller.0,scsi-id=1"
    root = server.add_disk("ROOT1", device=root_bay)
    data = server.add_disk("DATA1", device=data_bay)
    server.enroll(disk_wait_seconds=5)
    # Equal blank disks need no hint.
    server.order("deploy", "--provide", server.image("new"))
    server.expect_system("new")
    check(root.holds(announcement("new")), "the first disk has no system")
    kept = Unchanged(data.partition())

    # Ironic's rule would now take the data disk, which is smaller.
    del server.disks["ROOT1"]
    root = server.add_disk("ROOT2", 16 * GIB, root_bay)
    server.order("rebuild")
    server.expect_system("new")
    check(root.holds(announcement("new")), "the replacement has no system")
    kept.check()

    del server.disks["DATA1"]
    data = server.add_disk("DATA2", device=data_bay).write(MARKER)
    server.order("undeploy")
    server.expect_report(erased=["ROOT2", "DATA2"], skipped=["ROOT1", "DATA1"])
    server.expect_warning("unerased", "serial ROOT1", "serial DATA1")
    expect_blank(root, data)
    check(not root.holds(announcement("new")), "the replacement still has its system")
