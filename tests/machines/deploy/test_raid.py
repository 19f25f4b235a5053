"""Software RAID and NVMe secure erase on the ramdisk's kernel. The host of other tests may support neither."""

import json
import os

import pytest

from tests.testbed import tools
from tests.testbed.processes import run
from tests.testbed.vm.disks import GIB, MIB

from .steps import NO_CLEANING, add_disk, check_no_partition_table, deploy, enroll, start, undeploy

pytestmark = pytest.mark.full(shard=8)

IMAGE_BYTES = 40 * MIB
MEMBERS = [{"serial": "SN-A"}, {"serial": "SN-B"}]


def signatures(disk):
    return set(run("wipefs", "--noheadings", "--output=TYPE", disk.path).split())


def set_target(server, *logical_disks):
    server.configure(f"--target-raid-config={json.dumps({'logical_disks': logical_disks} if logical_disks else {})}")


def test_raid(server, images):
    """The same disks hold three layouts in turn. At first, a tenant has encrypted two of them."""
    tools.packages("cryptsetup:cryptsetup-bin")
    start(server, images)
    disks = [add_disk(server, "SN-A"), add_disk(server, "SN-B"), server.machine.add_disk("SN-NVME", GIB, "nvme")]
    for disk in disks[1:]:
        options = "--type=luks2 --batch-mode --pbkdf=pbkdf2 --pbkdf-force-iterations=1000 --key-file=/proc/version"
        run("cryptsetup", "luksFormat", *options.split(), disk.path)
        assert "crypto_LUKS" in signatures(disk)
    # The cloud kernel has no driver for the unused SATA controller.
    enroll(server, NO_CLEANING, ignore_storage_controllers=["8086:2922"])
    system_on_mirror(server, images, disks)
    data_array(server, disks)
    shared_disks(server, images, disks)


def system_on_mirror(server, images, disks):
    """Two disks become a mirror, get the system, boot it, and are two erased disks again."""
    set_target(server, {"size_gb": "MAX", "raid_level": "1", "physical_disks": MEMBERS})
    plugins = json.dumps([{"step": it} for it in ("add_boot_entry", "clean_uefi_nvram", "erase_pstore")])
    steps = "--clean-step=erase_devices_metadata", "--clean-step=create_configuration", f"--plugin-steps={plugins}"
    server.order("clean", *steps)
    (array,) = server.status()["raid"]
    assert array["device"] == "/dev/md0" and len(array["disks"]) == 2
    assert signatures(disks[1]) == {"linux_raid_member"}

    server.order("provide")
    deploy(server, images / "os.qcow2", "fourth.example")
    assert server.status()["deployment"]["write"]["device"] == "/dev/md0"
    with open(disks[0].path, "rb") as first, open(disks[1].path, "rb") as second:
        is_mirrored = first.read(IMAGE_BYTES) == second.read(IMAGE_BYTES)
    assert is_mirrored

    undeploy(server)
    server.order("manage")
    server.clean("delete_configuration", "erase_devices")
    for disk in disks:
        check_no_partition_table(disk)
        assert not signatures(disk), disk.serial
    events = json.dumps(server.events(), separators=(",", ":"))
    assert "overwrite" in events and "nvme format" in events, "the erasure has no record"
    assert '"removed":["Boot00AA"]' in events, "the boot entry was not removed"


def data_array(server, disks):
    """A named mirror on two disks that one hint selects keeps its name and role through an erasure without a target."""
    hint = {"serial": "<or> SN-A <or> SN-B"}
    mirror = {"size_gb": "MAX", "raid_level": "1", "controller": "software", "physical_disks": [hint, hint]}
    set_target(server, mirror | {"volume_name": "data", "is_root_volume": False})
    server.clean("create_configuration")
    set_target(server)
    server.clean("erase_devices")
    found = run("blkid", "--probe", "--output=export", disks[0].path)
    assert "LABEL=bessemer:data" in found
    assert "-be55-e3e202000000" in found, "the array is not marked as one for data"
    server.clean("delete_configuration", "erase_devices_metadata")


def shared_disks(server, images, disks):
    """Metal3's layout has a mirror for the system, and a stripe on the rest of the same disks."""
    server.order("power off")
    for disk in disks[:2]:
        os.truncate(disk.path, 3 * GIB)
    common = {"controller": "software", "physical_disks": MEMBERS}
    set_target(server, common | {"size_gb": 1, "raid_level": "1"}, common | {"size_gb": "MAX", "raid_level": "0"})
    server.clean("create_configuration")
    assert [len(it["disks"]) for it in server.status()["raid"]] == [2, 2]
    server.order("provide")
    deploy(server, images / "os.qcow2", "shared.example")
