"""Builds deploy ramdisks and boots them in QEMU against a real cluster."""

import json
import re
import shutil
import subprocess
import time
from pathlib import Path

import pytest

from tests.testbed.processes import run
from tests.testbed.redfish import Bmc, CallbackSystem
from tests.testbed.vm.disks import GIB
from tests.testbed.vm.qemu import BOOT_DISK, NETWORK_FIRST, card, cd, tap, usb_stick
from tests.testbed.vm.ramdisks import Ramdisks, build, building
from tests.testbed.vm.server import GUEST, HOST, MAC, Server, driver_options
from tests.testbed.vm.switch import Switch

from .variants import BACKPORTS, BUILDER, BUILT_IN_URL, GENERIC, ISO, SITE

pytestmark = pytest.mark.full(shard=8)

MARK = b"# bessemer: the network of this machine"
FLAT_BATTERY = ["-rtc", "base=2000-01-01"]
REPORT = '--plugin-steps=[{"step": "report", "priority": 50}]'


@pytest.fixture
def ramdisk(ramdisks):
    return ramdisks(GENERIC)


@pytest.fixture
def server(server):
    server.machine.add_disk("SYSTEM", GIB, BOOT_DISK)
    return server


def files_in(ramdisk):
    return set(run("sh", "-c", 'zstdcat "$0" | cpio --quiet --list', ramdisk / "initramfs.zst").splitlines())


def test_builder(ramdisks, tmp_path):
    """The builder works outside a checkout, is reproducible, and refuses what would not boot."""
    installed = shutil.copytree(BUILDER, tmp_path / "share/ramdisk-builder")
    command = tmp_path / "build-ramdisk"
    command.symlink_to(installed / "build")
    output = tmp_path / "output"
    other = output / "arm64/initramfs.zst"
    other.parent.mkdir(parents=True)
    other.write_text("another architecture")
    # A ramdisk from the cache may consist of older packages.
    site = tmp_path / "site"
    arguments = Ramdisks().arguments
    build(BUILDER / "build", *arguments(site), *SITE)
    build(command, *arguments(output), *SITE)
    assert (output / "SHA256SUMS").read_text() == (site / "SHA256SUMS").read_text(), "two builds differ"
    assert other.read_text() == "another architecture", "the build changed arm64/"
    assert (output / "architecture").read_text() == "amd64\n", "the file `architecture` is wrong"
    assert not any(it.startswith("lib/firmware/") for it in files_in(site)), "--no-nic-firmware left firmware in"

    def refused(reason: str, *options: str) -> None:
        with building():
            result = subprocess.run([command, *arguments(output), *options], capture_output=True, text=True)
        assert result.returncode and reason in result.stderr, f"expected `{reason}`, got: {result.stderr}"

    refused("is not built for arm64", "--arch", "arm64")
    refused("neither amd64 nor arm64", "--arch", "riscv64")
    with open(installed / "programs", "a") as listed:
        listed.write("base absent\n")
    refused("cannot run absent: /bin/absent is missing", *SITE)
    with open(installed / "modules", "a") as modules:
        modules.write("+drivers/net/absent.ko\n")
    refused("lacks required modules: drivers/net/absent.ko", *SITE)

    for variant, options in ("generic", GENERIC), ("backports", BACKPORTS):
        files = files_in(ramdisks(options))
        names = {Path(it).name for it in files}
        drivers = "md-mod raid1 raid456 nls_cp437 virtio_blk virtio_net mmc_block bonding 8021q"
        for module in f"{drivers} ice idpf ionic bnxt_en mpi3mr".split():
            assert f"{module}.ko" in names, f"the {variant} ramdisk lacks module {module}"
        for firmware in "bnx2/ bnx2x/ qed/ intel/ice/ddp/ice.pkg tigon/tg3.bin cxgb4/t6fw.bin".split():
            assert any(it.startswith(f"lib/firmware/{firmware}") for it in files), f"{variant} lacks {firmware}"
        unused = [it for it in files if re.match("lib/firmware/(i915|nvidia|rtlwifi|rtw88)", it)]
        assert not unused, f"the {variant} ramdisk has firmware that no module asks for: {unused}"


def test_programs(ramdisks, tmp_path):
    """The build's check names a program that is missing, is a busybox applet, or lacks a library."""
    run("sh", "-c", 'zstdcat "$0" | cpio --quiet --extract -D "$1"', ramdisks(SITE) / "initramfs.zst", tmp_path)
    command: list[str | Path] = [BUILDER / "checkprograms", BUILDER / "programs", tmp_path, "base"]
    run(*command)
    for path, link, reason in (
        ("bin/hdparm", "", "hdparm: /bin/hdparm is missing"),
        ("bin/hdparm", "/bin/true", "hdparm: /bin/hdparm is missing"),
        ("bin/mke2fs", "busybox", "mke2fs: /bin/mke2fs is only a busybox applet"),
        ("bin/mtools", "", "mcopy: /bin/mcopy is missing"),
        ("lib/libudev.so.1", "", "mdadm: /lib/libudev.so.1 is missing"),
        ("lib64/ld-linux-x86-64.so.2", "", "mmd: /lib64/ld-linux-x86-64.so.2 is missing"),
    ):
        original = (tmp_path / path).rename(tmp_path / "original")
        if link:
            (tmp_path / path).symlink_to(link)
        result = subprocess.run(command, capture_output=True, text=True)
        assert result.returncode and reason in result.stderr, f"expected `{reason}`, got: {result.stderr}"
        original.replace(tmp_path / path)


def test_secure_boot(server, ramdisk):
    """With Secure Boot on, the firmware refuses the unsigned UKI, and a machine is inspected from the virtual CD."""
    unsigned = server.lab.dir / "unsigned.img"
    run("mkfs.vfat", "-C", unsigned, str(128 << 10))
    run("mmd", "-i", unsigned, "::/EFI", "::/EFI/BOOT")
    run("mcopy", "-i", unsigned, ramdisk / "bessemer-ramdisk.efi", "::/EFI/BOOT/BOOTX64.EFI")
    server.start("secure-boot")
    server.machine.power_on(*usb_stick(unsigned))
    server.machine.expect("Access Denied")
    server.machine.power_off()

    server.enroll()
    server.order("inspect")
    server.machine.expect("firmware  UEFI, Secure Boot on", 0)


def test_http_boot(server, lab):
    """With Secure Boot on, a machine runs a clean step after UEFI HTTP boot, and gets the settings in its ISO."""
    server.start("secure-boot", has_dhcp=False)
    machine, urls = server.machine, []

    # OVMF has no BMC that could set the URL, so DHCP passes it on.
    def power_on(target: str, url: str) -> None:
        urls.append(url)
        vendor_class = "dhcp-option-force=option:vendor-class,HTTPClient"
        lab.dhcp(f"dhcp-range={GUEST},{GUEST}", f"dhcp-boot={url}", vendor_class)
        no_pxe = [f"-fw_cfg name=opt/org.tianocore/IPv{it}PXESupport,string=n" for it in (4, 6)]
        machine.power_on(*" ".join(no_pxe).split(), *NETWORK_FIRST)

    bmc = Bmc(lab, CallbackSystem(power_on, machine.power_off, "UEFI"))
    server.enroll(bmc=driver_options("redfish", address=bmc.url))
    # Only Ironic's API accepts this value.
    patch = [{"op": "replace", "path": "/boot_interface", "value": "redfish-https"}]
    server.cluster.rest("PATCH", "/v1/nodes/vm", patch)
    server.order("clean", REPORT)
    machine.expect('BdsDxe: starting .*"UEFI HTTPv4', 0)
    machine.expect("firmware  UEFI, Secure Boot on", 0)
    machine.expect("REPORT boot token " + Path(urls[0]).stem.replace("_", r"\."), 0)


def test_network(server, lab):
    """A machine whose clock says 2000 reaches a TLS cluster by DHCPv6 on a VLAN of an LACP bond. It boots by BIOS."""
    second, third, fourth = (f"52:54:00:77:00:0{it}" for it in (2, 3, 4))
    bond = {"bond_links": ["a", "b"], "bond_mode": "802.3ad", "bond_xmit_hash_policy": "layer3+4"}
    network_data = {
        "links": [
            {"id": "a", "type": "phy", "ethernet_mac_address": second},
            {"id": "b", "type": "phy", "ethernet_mac_address": MAC},
            {"id": "c", "type": "phy", "ethernet_mac_address": third, "mtu": 1400},
            {"id": "bond", "type": "bond", **bond},
            {"id": "vlan", "type": "vlan", "vlan_link": "bond", "vlan_id": 101, "mtu": 9000},
        ],
        "networks": [
            {"type": "ipv6_dhcpv6-stateful", "link": "vlan"},
            {"type": "ipv4_dhcp", "link": "c", "routes": [{"network": "10.99.0.0/16", "gateway": "10.77.0.2"}]},
            {"type": "ipv4", "link": "c", "ip_address": "10.78.0.5/24"},
            {"type": "ipv6_slaac", "link": "c"},
        ],
        "services": [{"type": "dns", "address": "10.78.0.53"}],
    }
    switch = Switch("vlan101", 101)
    lab.callback(switch.close)
    lab.configure("vlan101", "fd00:101::1/64")
    machine = server.machine
    machine.fds = fds = [cable.fileno() for cable in switch.cables]
    machine.cards = [
        *card("a", f"socket,fd={fds[0]}", MAC),
        *card("b", f"socket,fd={fds[1]}", second),
        *tap(lab, "c", third, f"{HOST}/24", "fd00:3::1/64"),
        # Not in network_data, so it tries both DHCP and DHCPv6.
        *tap(lab, "d", fourth, "fd00:4::1/64"),
    ]
    machine.hardware += FLAT_BATTERY
    lab.dhcp(
        "enable-ra",
        "dhcp-range=fd00:101::100,fd00:101::100,64",
        "dhcp-range=10.77.0.100,10.77.0.100",
        "dhcp-option-force=option:mtu,1300",
        "dhcp-range=fd00:3::,ra-stateless",
        "dhcp-option=tag:c,option6:dns-server,[fd00:3::53]",
        "dhcp-range=fd00:4::100,fd00:4::100,64",
        # No default routes: the cluster is reachable only on the VLAN.
        "ra-param=*,10,0",
    )
    server.start(host="fd00:101::1")
    server.enroll(f"--network-data={json.dumps(network_data)}")
    server.order("clean", REPORT)
    machine.expect("The clock was behind, at 2000-01-01", 0)
    for state in (
        "vlan1 +inet6 fd00:101::100/128",
        "vlan1@bond0: .* mtu 9000",
        r"Transmit Hash Policy: layer3\+4",
        "Number of ports: 2",
        "eth2: .* mtu 1400",
        "eth2 +inet 10.77.0.100/24",
        "eth2 +inet 10.78.0.5/24",
        "eth2 +inet6 fd00:3::5054:ff:fe77:3/64",
        "10.99.0.0/16 via 10.77.0.2 dev eth2",
        "nameserver 10.78.0.53",
        "nameserver fd00:3::53",
        "eth3 +inet6 fd00:4::100/128",
    ):
        machine.expect(f"REPORT .*{state}", 0)
    assert switch.ports_in_sync == {0, 1}, f"LACP is in sync on ports {switch.ports_in_sync}"


def test_kernel_arguments(lab, ramdisks):
    """The backports kernel, booted with the iPXE script's arguments and a clock that says 2000, cleans a machine."""
    server = Server(lab, ramdisks(BACKPORTS))
    machine, disk = server.machine, server.machine.add_disk("SYSTEM", GIB, BOOT_DISK)
    machine.hardware += FLAT_BATTERY

    # Unlike in `Server.boot`, the kernel unpacks the initramfs itself.
    def power_on(target, url):
        (arguments,) = server.ipxe_arguments()
        files = ["-kernel", f"{server.ramdisk}/vmlinuz", "-initrd", f"{server.ramdisk}/initramfs.zst"]
        machine.power_on(*files, "-append", arguments)

    bmc = Bmc(lab, CallbackSystem(power_on, machine.power_off, "Legacy"))
    server.start()
    server.enroll("--boot-interface=ipxe", bmc=driver_options("redfish", address=bmc.url))
    run("sgdisk", "--new=1:0:0", disk.path)
    server.order("provide")
    assert not disk.holds(b"EFI PART"), "the partition table is still there"
    machine.expect(r"Linux 6\.(?!1\.)", 0)
    machine.expect("The clock was behind, at 2000-01-01", 0)


def test_settings(server, ramdisks):
    """A generic ramdisk on a USB stick says that it has no API address, and a built-in address wins over the ISO's."""
    machine, generic, site = server.machine, server.ramdisk, ramdisks(SITE)
    iso = bytearray((site / ISO).read_bytes())
    start = iso.index(MARK)
    iso[start : start + 4096] = b"api_urls http://10.77.0.8:6385\ntime 1000000000\n".ljust(4096, b"\n")
    (server.lab.dir / ISO).write_bytes(iso)
    epoch = re.findall(r"source-date-epoch (\d+)", (generic / "inputs").read_text())[0]
    machine.firmware = "secure-boot"
    server.connect()
    machine.power_on(*usb_stick(generic / ISO), *FLAT_BATTERY)
    machine.expect("this ramdisk has no API address")
    machine.expect("It is now " + time.strftime("%F %T", time.gmtime(int(epoch))), 0)

    machine.power_on(*cd(server.lab.dir / ISO))
    machine.expect(r"API +\S+\s")
    machine.expect(f"API +{BUILT_IN_URL}\\s", 0)
    assert "The clock was behind" not in machine.console(), "a correct clock was set back"
