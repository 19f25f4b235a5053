"""Scenarios that are judged by the system that the firmware starts."""

import re
import struct
import threading
import time
import uuid

from disks import DEBIAN, FALLBACK, GIB, MIB, Disk, partition_image
from server import HOST, NODE, SCRIPT_START, Server, Unchanged
from tests.testbed.checks import check
from tests.testbed.cluster import REPOSITORY
from tests.testbed.processes import run

VARIABLES = "/sys/firmware/efi/efivars"
GLOBAL = "8be4df61-93ca-11d2-aa0d-00e098032b8c"
# Non-volatile, and visible at boot time and at run time.
ATTRIBUTES = struct.pack("<I", 7)
TARGET = "iqn.2020-01.test.bessemer:shared"

# ipmi_sim calls this with `get NAME` or `set NAME VALUE`.
CHASSIS = """#!/bin/sh
case $1 in
    get) echo "$2:$(cat "$2")" ;;
    set) echo "$3" >"$2"; echo "$2 $3" >>commands ;;
esac
"""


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
    server.run_script(script, {"entry": entry, "order": ATTRIBUTES + struct.pack("<H", 0x42)})


def boot_order(server: Server) -> None:
    """The new system boots before a protected one, and after a rebuild to another disk."""
    server.start("uefi")
    other = server.add_disk("OTHER").install("other", [FALLBACK, DEBIAN])
    first, second = server.add_disk("A"), server.add_disk("B")
    put_first(server, boot_entry("debian", other.esp_guid(), DEBIAN))
    protected = Unchanged(other)
    server.enroll(skip_block_devices=[{"serial": "OTHER"}])
    server.order("deploy", "--provide", server.image("first", [FALLBACK, DEBIAN]), "--root-device=serial=A")
    server.expect_system("first")
    server.expect_warning("serial OTHER", "another system")

    replaced = Unchanged(first)
    server.order("rebuild", server.image("second"), "--root-device=serial=B")
    server.expect_system("second")
    protected.check()
    replaced.check()

    server.order("power off")
    entries = server.run_script(f"cat {VARIABLES}/Boot0* | od -An -v -tx1")
    entries = re.sub(r"\s", "", entries)
    for disk, is_expected in (other, True), (first, False), (second, True):
        has_entry = disk.esp_guid().bytes_le.hex() in entries
        check(has_entry == is_expected, f"disk {disk.serial} has {'an' if has_entry else 'no'} entry")


def full_nvram(server: Server) -> None:
    """A deployment fails if no entry can be put before that of another system."""
    server.start("uefi")
    other = server.add_disk("OTHER").install("other", [DEBIAN])
    server.add_disk("A")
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
    server.fail("deploy", "--provide", server.image("new"), saying=["serial OTHER", "erase_pstore"])


def ipmi_and_iscsi(server: Server) -> None:
    """A machine that always boots by PXE and HTTP first gets a partition image, and spares a SAN."""
    server.start("uefi", has_dhcp=False)
    serve_network_boot(server)
    server.card[-1] += ",bootindex=0"
    server.hardware += ["-fw_cfg", "name=opt/org.tianocore/IPv6PXESupport,string=n"]
    server.add_disk("LOCAL", device="virtio-blk-pci,bootindex=1").install("old")
    server.power_on()
    server.expect_system("old")
    server.machine.power_off()
    check("HTTP boot refused" in server.cluster.log("conductor"), "the firmware did not try HTTP boot")

    volume = Disk(server.lab.dir / "volume.raw").create(4 * GIB + MIB).partition()
    shared = Unchanged(volume)
    serve_volume(server, volume)
    server.enroll("ipmi", start_ipmi(server), capabilities="boot_mode:uefi")
    server.order("clean", '--plugin-steps=[{"step": "attach_volume"}]')
    server.order("clean", "--clean-step=erase_devices_metadata")
    server.expect_report(erased=["LOCAL"], skipped=["SAN"])

    image = partition_image(server.lab.dir / "root.image", "new")
    server.order("deploy", "--provide", f"--image={image}", "--image-type=partition", "--root-gb=1")
    server.expect_system("new")
    server.expect_report(erased=["LOCAL"], skipped=["SAN"])
    shared.check()
    check(server.cluster.state(NODE).lower().endswith("active"), f"the node is {server.cluster.state(NODE)}")


def serve_network_boot(server: Server) -> None:
    """Runs dnsmasq with the example configuration."""
    example = (REPOSITORY / "deploy/network-boot/dnsmasq.conf").read_text()
    for old, new in ("10.0.0.5:6387", server.http), ("10.0.7.", "10.77.0."), ("/srv/tftp", "/usr/lib/ipxe"):
        example = example.replace(old, new)
    server.lab.dhcp(*(it for it in example.splitlines() if it and not it.startswith(("#", "port="))))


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


def start_ipmi(server: Server, serial_port: int | None = None) -> dict[str, object]:
    """Starts a BMC that controls the power, and ignores the boot device. Returns its `driver_info`.

    For Serial-over-LAN, it connects to the TCP port `serial_port` on loopback.
    """
    lab = server.lab
    for name, text in ("chassis", CHASSIS), ("power", "0"), ("boot", "default"), ("commands", ""):
        lab.write(name, text)
    (lab.dir / "chassis").chmod(0o700)
    channel = "startlan 1\naddr 127.0.0.1 623\npriv_limit admin\nallowed_auths_admin md5\n"
    channel += f"guid {uuid.uuid4().hex}\nendlan\n"
    if serial_port:
        channel += f'sol "tcp:127.0.0.1:{serial_port}" 115200\n'
    user = 'user 2 true "admin" "test" admin 10 md5'
    lab.write("lan.conf", f'name "vm"\nset_working_mc 0x20\n{channel}chassis_control "./chassis"\n{user}\n')
    lab.write("bmc.conf", "mc_setbmc 0x20\nmc_add 0x20 0 no-device-sdrs 0x23 9 8 0x9f 0x1291 0xf02\nmc_enable 0x20\n")
    lab.serve("ipmi_sim", ["ipmi_sim", "-n", "-c", "lan.conf", "-f", "bmc.conf", "-s", lab.dir])
    commands = lab.enter_context(open(lab.dir / "commands"))

    def follow() -> None:
        while not is_closed.is_set():
            match commands.readline().split():
                case ["power" | "reset", "1"]:
                    server.power_on()
                case ["power", "0"]:
                    server.machine.power_off()
                case []:
                    time.sleep(0.05)

    is_closed = threading.Event()
    lab.callback(is_closed.set)
    threading.Thread(target=follow, daemon=True).start()
    return {"address": "127.0.0.1", "username": "admin", "password": "test"}
