"""Tests on a virtual machine, with real firmware, boot loaders and ramdisk."""

import json
import re
import shlex
import socket
import threading

import pytest

from tests.testbed import tools
from tests.testbed.bmc_shell import Shell
from tests.testbed.checks import check_contains
from tests.testbed.processes import run
from tests.testbed.redfish import ROOT, link
from tests.testbed.vm.lab import Lab
from tests.testbed.vm.qemu import Machine, tap
from tests.testbed.vm.server import MAC

from .candidate import BOOT, DEPLOY, ERASE, LOGIN, SERIAL, SPARE, UUID, Candidate

pytestmark = pytest.mark.full(shard=7)

HOST = "10.0.7.5"
BMC = "10.0.7.1"
DHCP = "dhcp-range=10.0.7.100,10.0.7.100"


class Virtual(Candidate):
    def __init__(self, lab, ramdisk, firmware, spare):
        tools.packages("/usr/lib/ipxe/undionly.kpxe:ipxe", "/usr/lib/ipxe/qemu/efi-virtio.rom:ipxe-qemu")
        hardware = tap(lab, "lan", MAC, f"{HOST}/24", f"{BMC}/24")
        if firmware == "bios":
            # A BIOS boots from the network by the card's ROM.
            hardware = [it.replace("romfile=,", "") for it in hardware]
        super().__init__(lab, ramdisk, "Legacy" if firmware == "bios" else "UEFI", HOST, BMC)
        hardware += ["-uuid", UUID, "-smbios", f"type=1,serial={SERIAL}"]
        for serial, path in self.disks.items():
            device = spare if serial == SPARE else "virtio-blk-pci"
            hardware += ["-drive", f"if=none,id={path.name},format=raw,cache=unsafe,discard=unmap,file={path}"]
            hardware += ["-device", f"{device},drive={path.name},serial={serial}"]
        self.machine = Machine(lab)
        self.machine.firmware, self.machine.hardware = firmware, hardware
        # The console of each boot.
        self.consoles: list[str] = []
        self.on_event = lambda event: print(f"  {event[:150]}")

    def power_off(self) -> None:
        if self.is_on():
            self.consoles.append(self.machine.console())
        super().power_off()
        self.machine.power_off()

    def start(self, target: str) -> None:
        self.machine.boot(target, self.media.get("CD") or "")


def test_secure_boot(lab, ramdisk):
    """All levels by virtual CD, with Secure Boot and an NVMe disk. No boot entry is left."""
    server = Virtual(lab, ramdisk, "secure-boot", "nvme")
    lab.dhcp(DHCP)
    before = server.state()
    result = server.qualify(ERASE).expect()
    print(result.page)
    assert len(server.consoles) == 3, f"{len(server.consoles)} boots"
    for text in "Secure Boot on", "This is the test system":
        check_contains(server.consoles[1], text, "the second boot's console")
    assert server.is_spare_erased(), "the disk still has data"
    server.expect_state(before)

    # OVMF's variable store marks a valid variable with 0x3f, and keeps the deleted ones.
    store = server.machine.variables().read_bytes()
    entries = re.findall(rb"\xaa\x55(.)\0.{56}B\0o\0o\0t\0(?:[0-9A-F]\0){4}\0\0[^\xaa]*?\x04\x01\x2a\0", store, re.S)
    assert entries and b"\x3f" not in entries, f"the states of the boot entries for a partition: {entries}"


def test_bios_by_network(lab, ramdisk):
    """A BIOS machine without virtual media boots from a dnsmasq that ignores other machines."""
    server = Virtual(lab, ramdisk, "bios", "virtio-blk-pci,bootindex=1")
    server.media.clear()
    before = server.state()
    server.qualify().expect(saying="--network-boot proxy")
    server.qualify(DEPLOY).expect("boot setup", saying="try --network-boot")
    server.on_event = lambda event: _discover() if event == "checking: agent boot" else None
    result = server.qualify(f"{DEPLOY} --network-boot 10.0.7.100,10.0.7.110").expect()
    print(result.page)
    assert re.search("DHCPDISCOVER.* ignored", result.files["logs/dnsmasq.log"]), "another machine was served"
    server.expect_state(before)


def _discover() -> None:
    """Asks for an address as another machine."""
    message = b"\x01\x01\x06".ljust(28, b"\0") + bytes.fromhex("525400770099").ljust(208, b"\0")
    with socket.socket(type=socket.SOCK_DGRAM) as sender:
        sender.setsockopt(socket.SOL_SOCKET, socket.SO_BROADCAST, 1)
        sender.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, b"lan")
        sender.sendto(message + bytes.fromhex("63825363350101ff"), ("255.255.255.255", 67))


def test_proxy_and_console(lab, ramdisk):
    """A UEFI machine boots by network beside another DHCP server, and its console is read by SSH."""
    server = Virtual(lab, ramdisk, "uefi", "virtio-blk-pci")
    _serve_dhcp_from_another_host(lab)
    key = shlex.quote(f"console_ssh_hostkey={_serve_console(server).host_key}")
    before = server.state()
    result = server.qualify(f"{BOOT} --network-boot proxy --driver-info {key} --driver-info console_ssh_command=sol")
    print(result.expect().page)
    assert result.rows()["console"] == "ok", "the console was not read"
    assert "DHCPACK" not in result.files["logs/dnsmasq.log"], "the proxy has assigned an address"
    server.expect_state(before)


def _serve_dhcp_from_another_host(lab: Lab) -> None:
    run("ip", "link", "add", "name", "switch", "type", "bridge")
    run("ip", "address", "flush", "dev", "lan")
    lab.configure("switch", f"{HOST}/24", f"{BMC}/24")
    script = f"""
        ip link add name own type veth peer name uplink netns $PPID
        ip address add 10.0.7.2/24 dev own
        ip link set dev own up
        exec dnsmasq --no-daemon --conf-file=/dev/null --port=0 --no-ping --leasefile-ro --{DHCP}
    """
    lab.serve("dnsmasq", ["unshare", "--net", "sh", "-ec", script])
    lab.wait_until(lambda: "IP range" in lab.log("dnsmasq"), "dnsmasq to start")
    for port in "lan", "uplink":
        run("ip", "link", "set", "dev", port, "master", "switch", "up")


def _serve_console(server: Virtual) -> Shell:
    shell = Shell(server.lab, BMC, LOGIN, "sol")
    manager = f"{ROOT}/Managers/1"
    console = {"ServiceEnabled": True, "ConnectTypesSupported": ["SSH"]}
    server.bmc.extra[manager] = {"SerialConsole": console, "NetworkProtocol": link(f"{manager}/NetworkProtocol")}
    server.bmc.extra[f"{manager}/NetworkProtocol"] = {"SSH": {"ProtocolEnabled": True, "Port": shell.port}}
    ended = threading.Event()
    server.lab.callback(ended.set)

    def copy() -> None:
        count = 0
        while not ended.wait(0.2):
            lines = server.machine.console().split("\n")[:-1]
            for line in lines[count:]:
                shell.print(line)
            count = len(lines)

    threading.Thread(target=copy, daemon=True).start()
    return shell


def test_large_sectors(lab, ramdisk):
    """The test system boots from a disk with 4096-byte sectors, on a network without DHCP."""
    server = Virtual(lab, ramdisk, "uefi", "virtio-blk-pci,logical_block_size=4096,physical_block_size=4096")
    network = {"id": "n", "type": "ipv4", "link": "a", "ip_address": "10.0.7.77", "netmask": "255.255.255.0"}
    data = {"links": [{"id": "a", "type": "phy", "ethernet_mac_address": MAC}], "networks": [network]}
    (server.dir / "network.json").write_text(json.dumps(data))
    before = server.state()
    print(server.qualify(f"{DEPLOY} --network-data network.json").expect(saying="from 10.0.7.77").page)
    server.expect_state(before)
