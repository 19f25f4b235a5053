"""Tests in which cleaning must find and account for every medium."""

import json
import time

import pytest

from tests.testbed.vm.disks import GIB, MIB, PARTITIONS, Disk, Unchanged, announcement
from tests.testbed.vm.qemu import tap
from tests.testbed.vm.server import MAC, NODE

from .steps import MARKER, expect_blank, expect_report, expect_system, expect_warning, new_image, run_script

pytestmark = pytest.mark.full(shard=9)


def test_foreign_arrays(server):
    """A tenant's software RAID is erased, is not deployed to, and is not started if it is protected."""
    server.start()
    root, *others = [server.machine.add_disk(it).partition() for it in ("A", "B", "C", "D")]
    whole = [server.machine.add_disk(it) for it in ("E", "F")]
    archive = [server.machine.add_disk(it) for it in ("KEEP1", "KEEP2")]
    run_script(
        server,
        """
        mirror() { mdadm --create "$@" --run --level=1 --raid-devices=2; }
        mirror /dev/md0 --assume-clean --metadata=1.2 --homehost=web1 /dev/vda1 /dev/vdb1
        mirror /dev/md1 --assume-clean --metadata=1.0 --homehost=any /dev/vdc1 /dev/vdd1
        mirror /dev/md2 --assume-clean --metadata=0.90 --homehost=web1 /dev/vde /dev/vdf
        # This one is not in sync, so it would be written to as soon as it runs.
        mirror /dev/md3 --metadata=1.2 --homehost=web1 /dev/vdg /dev/vdh
        mdadm --stop /dev/md0 /dev/md1 /dev/md2 /dev/md3
    """,
    )
    for disk in root, *others, *whole, *archive:
        assert "linux_raid_member" in disk.signatures(), f"{disk.path.name} has {disk.signatures()}"
    protected = Unchanged(*archive)

    server.enroll(skip_block_devices=[{"serial": "KEEP1"}])
    server.order("deploy", "--provide", new_image(server, "new"), "--root-device=serial=A")
    expect_system(server, "new")
    expect_report(server, erased=["A", "B", "C", "D", "E", "F"], skipped=["KEEP1", "KEEP2"])
    expect_blank(*others, *whole)
    assert root.signatures() == ["gpt", "vfat"], f"the root disk has {root.signatures()}"
    protected.check()


def test_own_array(server):
    """An array that cleaning makes again holds nothing of the previous one."""
    server.start()
    # On large disks, an array's data starts beyond the part of a member that is erased.
    members = [server.machine.add_disk(it, 200 * GIB) for it in ("A", "B")]
    server.enroll()
    raid = {"logical_disks": [{"controller": "software", "size_gb": "MAX", "raid_level": "0"}]}
    server.cluster.cli("node", "set", NODE, f"--target-raid-config={json.dumps(raid)}")
    steps = [f"--clean-step={it}_configuration" for it in ("delete", "create")]
    steps.insert(1, "--clean-step=erase_devices_metadata")
    server.order("clean", *steps)
    server.order("power off")
    old = Disk(server.lab.dir / "old.raw").create(8 * MIB).install("old")
    script = "mdadm --assemble /dev/md0 /dev/vda /dev/vdb; cat /old >/dev/md0; sync; mdadm --stop /dev/md0"
    run_script(server, script, {"old": old.path.read_bytes()})
    assert any(it.holds(announcement("old")) for it in members), "the array has no system"

    server.order("clean", *steps)
    assert not any(it.holds(announcement("old")) for it in members), "the new array has the old system"
    server.order("provide")
    expect_report(server, erased=["/dev/md0", "A", "B"])


def test_forgotten_media(server):
    """Sticks, cards and persistent memory, with a clock that is ahead and a wrong default route."""
    server.start(has_dhcp=False)
    # The first card's router leads nowhere. The cluster is behind that of the second.
    server.machine.hardware += tap(server.lab, "office", "52:54:00:79:00:01", "10.79.0.1/24")
    server.lab.configure("lan", "10.78.0.1/24")
    ranges = [f"dhcp-range=set:{name},10.{net}.0.100,10.{net}.0.100" for name, net in (("rack", 78), ("office", 79))]
    server.lab.dhcp(*ranges, "dhcp-option=tag:office,option:router,10.79.0.254", f"dhcp-host={MAC},10.78.0.100")
    server.machine.hardware += ["-rtc", f"base={time.gmtime().tm_year + 3}-06-01T00:00:00"]
    server.machine.add("e1000e,romfile=,addr=17")
    server.kernel_arguments.append("module_blacklist=e1000e")

    server.machine.add("qemu-xhci,p2=8,p3=8", "sdhci-pci", "usb-bot,id=ilo,serial=ILO", "usb-bot,id=bmc,serial=BMC")
    server.machine.add_disk("SSD", 447 * GIB)
    erased = [
        server.machine.add_disk("STICK", 14 * GIB, "usb-storage,removable=on").install("old"),
        # QEMU writes a card one sector at a time.
        server.machine.add_disk("CARD", MIB, "sd-card", has_serial=False).write(MARKER),
        server.machine.add_disk("ILO", 7 * GIB, "scsi-hd,bus=ilo.0,vendor=HP iLO,product=Internal SD-CARD").install(
            "old"
        ),
        server.machine.add_disk("NVME", 960 * GIB, "nvme,logical_block_size=4096,physical_block_size=4096").write(
            MARKER
        ),
        server.machine.add_disk("LUKS", 500 * GIB).partition().write(b"LUKS\xba\xbe\0\1" + MARKER, PARTITIONS[0]),
        memory := Disk(server.lab.dir / "memory.raw").create(256 * MIB).write(MARKER),
    ]
    server.machine.hardware += ["-machine", "nvdimm=on", "-m", "1536,slots=2,maxmem=4G"]
    server.machine.hardware += ["-object", f"memory-backend-file,id=memory,share=on,mem-path={memory.path},size=256M"]
    server.machine.add("nvdimm,memdev=memory")
    kept = Unchanged(
        server.machine.add_disk("BMC", GIB, "scsi-hd,bus=bmc.0,vendor=AMI,product=Virtual HDisk0").write(MARKER),
        server.machine.add_disk("WORM", 6 * GIB, "usb-storage", ",readonly=on").write(MARKER),
    )

    server.enroll()
    server.order("inspect")
    server.machine.expect(r"NO DRIVER network controller 0000:00:17.0 \(8086:10d3\)")
    server.machine.expect("The clock was ahead")
    server.machine.expect("trying through eth1")
    survey = {it["disk"].get("serial"): it["details"] for it in server.status()["survey"]}
    assert survey["STICK"]["bus"] == "usb" and survey["STICK"]["removable"], f"the stick is {survey['STICK']}"
    assert "LUKS" in json.dumps(survey["LUKS"]), f"the encrypted disk is {survey['LUKS']}"

    server.order("deploy", "--provide", new_image(server, "new"))
    expect_system(server, "new")
    assert server.status()["root_disk"]["serial"] == "SSD", f"the root disk is {server.status()['root_disk']}"
    expect_report(
        server, erased=["SSD", "STICK", "/dev/mmcblk0", "ILO", "NVME", "LUKS", "/dev/pmem0"], skipped=["BMC", "WORM"]
    )
    expect_blank(*erased)
    kept.check()


def test_changing_disks(server):
    """A disk that appears after a cleaning is reported, and without it the next erases the rest and fails."""
    server.start()
    server.machine.add("virtio-scsi-pci,id=controller")
    root = server.machine.add_disk("ROOT", device="scsi-hd,bus=controller.0")
    late = server.machine.add_disk("LATE", 9 * GIB, device="").install("old")
    server.enroll(disk_wait_seconds=5)
    server.order("provide")
    expect_report(server, erased=["ROOT"])
    device = "scsi-hd,bus=controller.0,drive=LATE,serial=LATE"
    server.machine.monitor(f"device_add {device}")
    server.order("deploy", new_image(server, "new"))
    expect_system(server, "new")
    expect_warning(server, "did not erase", "serial LATE")

    # The hot-plugged disk is absent from the next boot.
    server.fail("undeploy", saying=["found 1 of 2", "serial LATE", "expected_disks"])
    reason = server.status().get("failure_reason")
    assert reason == "DISKS_MISSING", f"the cleaning has failed with {reason}"
    expect_report(server, erased=["ROOT"], failed=["LATE"])
    expect_blank(root)
    assert not root.holds(announcement("new")), "the present disk still has its system"
    assert late.holds(announcement("old")), "the unplugged disk has lost its system"

    spare = server.machine.add_disk("SPARE", 9 * GIB).write(MARKER)
    server.machine.disks["LATE"] += ["-device", device]
    server.cluster.rest("DELETE", f"/v1/nodes/{NODE}/maintenance")
    server.order("manage")
    server.order("power off")
    server.order("provide")
    expect_report(server, erased=["ROOT", "LATE", "SPARE"])
    expect_blank(late, spare)
    assert not server.status().get("warnings")
