"""Tests that are judged by the system that the firmware starts.

A disk with a boot index would make QEMU replace the firmware's boot order.
"""

import re
import struct
import uuid

import pytest

from tests.testbed import tools
from tests.testbed.processes import run
from tests.testbed.vm.disks import DEBIAN, FALLBACK, GIB, MIB, Disk, Unchanged, partition_image
from tests.testbed.vm.server import HOST, NODE, Server

from .ipmi import start_ipmi
from .steps import SCRIPT_START, expect_report, expect_system, expect_warning, new_image, run_script

pytestmark = pytest.mark.full(shard=9)

VARIABLES = "/sys/firmware/efi/efivars"
GLOBAL = "8be4df61-93ca-11d2-aa0d-00e098032b8c"
# Non-volatile, and visible at boot time and at run time.
ATTRIBUTES = struct.pack("<I", 7)
TARGET = "iqn.2020-01.test.bessemer:shared"


def boot_entry(label: str, partition: uuid.UUID, loader: str) -> bytes:
    """Returns the content of a variable that boots a loader on the ESP of `Disk.install`."""

    def node(kind: int, subtype: int, data: bytes) -> bytes:
        return struct.pack("<BBH", kind, subtype, 4 + len(data)) + data

    drive = node(4, 1, struct.pack("<IQQ", 1, 2048, 8192) + partition.bytes_le + bytes([2, 2]))
    path = drive + node(4, 4, f"/{loader}\0".replace("/", "\\").encode("utf-16le")) + node(0x7F, 0xFF, b"")
    return ATTRIBUTES + struct.pack("<IH", 1, len(path)) + f"{label}\0".encode("utf-16le") + path


def put_first(server: Server, entry: bytes) -> None:
    """Adds a boot entry, as the installer of another system would."""
    script = f"""
        cd {VARIABLES}; cat /entry >Boot0042-{GLOBAL}
        tail -c +5 BootOrder-{GLOBAL} >>/order; cat /order >BootOrder-{GLOBAL}
    """
    run_script(server, script, {"entry": entry, "order": ATTRIBUTES + struct.pack("<H", 0x42)})


def test_boot_order(server):
    """The new system boots before a protected one, and after a rebuild to another disk."""
    server.start("uefi")
    other = server.machine.add_disk("OTHER").install("other", [FALLBACK, DEBIAN])
    first, second = server.machine.add_disk("A"), server.machine.add_disk("B")
    put_first(server, boot_entry("debian", other.esp_guid(), DEBIAN))
    protected = Unchanged(other)
    server.enroll(skip_block_devices=[{"serial": "OTHER"}])
    server.order("deploy", "--provide", new_image(server, "first", [FALLBACK, DEBIAN]), "--root-device=serial=A")
    expect_system(server, "first")
    expect_warning(server, "serial OTHER", "another system")

    replaced = Unchanged(first)
    server.order("rebuild", new_image(server, "second"), "--root-device=serial=B")
    expect_system(server, "second")
    protected.check()
    replaced.check()

    server.order("power off")
    entries = run_script(server, f"cat {VARIABLES}/Boot0* | od -An -v -tx1")
    entries = re.sub(r"\s", "", entries)
    for disk, is_expected in (other, True), (first, False), (second, True):
        has_entry = disk.esp_guid().bytes_le.hex() in entries
        assert has_entry == is_expected, f"disk {disk.serial} has {'an' if has_entry else 'no'} entry"


def test_full_nvram(server):
    """A deployment fails if no entry can be put before that of another system."""
    server.start("uefi")
    other = server.machine.add_disk("OTHER").install("other", [DEBIAN])
    server.machine.add_disk("A")
    put_first(server, boot_entry("debian", other.esp_guid(), DEBIAN))
    # Crash records fill the store. OVMF frees space at each start, so they come just before the agent.
    server.files["crash"] = f"""{SCRIPT_START}
        cd {VARIABLES}; count=0
        for size in 4096 256 1; do
            {{ cat /attributes; head -c $size /dev/urandom; }} >/record
            while count=$((count + 1)); cat /record >dump-type0-$count-cfc8fc79-be2e-4ddc-97f0-9f98bfe298a1; do :; done
        done
        cd /; umount {VARIABLES} /run /sys /proc; exec /init
    """.encode()
    server.files["attributes"] = ATTRIBUTES
    server.kernel_arguments.append("rdinit=/crash")
    server.enroll(skip_block_devices=[{"serial": "OTHER"}])
    server.fail("deploy", "--provide", new_image(server, "new"), saying=["serial OTHER", "erase_pstore"])


def test_ipmi_and_iscsi(server):
    """A machine that always boots by PXE and HTTP first gets a partition image, and spares a SAN."""
    tools.packages("/usr/lib/ipxe/snponly.efi:ipxe", "tgtd:tgt")
    server.start("uefi", has_dhcp=False)
    server.lab.dhcp_as_shipped(server.http)
    server.machine.cards[-1] += ",bootindex=0"
    server.machine.hardware += ["-fw_cfg", "name=opt/org.tianocore/IPv6PXESupport,string=n"]
    server.machine.add_disk("LOCAL", device="virtio-blk-pci,bootindex=1").install("old")
    server.machine.power_on()
    expect_system(server, "old")
    server.machine.power_off()
    assert "HTTP boot refused" in server.cluster.log("conductor"), "the firmware did not try HTTP boot"

    volume = Disk(server.lab.dir / "volume.raw").create(4 * GIB + MIB).partition()
    shared = Unchanged(volume)
    serve_volume(server, volume)
    server.enroll(bmc=start_ipmi(server), capabilities="boot_mode:uefi")
    server.order("clean", '--plugin-steps=[{"step": "attach_volume"}]')
    server.order("clean", "--clean-step=erase_devices_metadata")
    expect_report(server, erased=["LOCAL"], skipped=["SAN"])

    image = partition_image(server.lab.dir / "root.image", "new")
    server.order("deploy", "--provide", f"--image={image}", "--image-type=partition", "--root-gb=1")
    expect_system(server, "new")
    expect_report(server, erased=["LOCAL"], skipped=["SAN"])
    shared.check()
    assert server.cluster.state(NODE).lower().endswith("active"), f"the node is {server.cluster.state(NODE)}"


def serve_volume(server: Server, volume: Disk) -> None:
    # The number names a socket in the file system, which other namespaces share.
    control = ["--control-port", str(server.cluster.port("tgtd") % 30000 + 1)]
    server.lab.serve("tgtd", ["tgtd", "--foreground", *control, "--iscsi", f"portal={HOST}:3260"])

    def configure(mode: str, operation: str, *options: str) -> bool:
        run("tgtadm", *control, "--lld=iscsi", "--tid=1", f"--mode={mode}", f"--op={operation}", *options)
        return True

    server.lab.wait_until(lambda: configure("target", "new", f"--targetname={TARGET}"), "tgtd to start")
    configure("logicalunit", "new", "--lun=1", f"--backing-store={volume.path}")
    configure("logicalunit", "update", "--lun=1", "--params=scsi_sn=SAN")
    configure("target", "bind", "--initiator-address=ALL")
