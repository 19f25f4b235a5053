"""Scenarios in which a rebuild must leave other data, and the way back, intact."""

from disks import GIB, announcement
from server import NODE, Server, Unchanged
from testbed.checks import check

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
