"""Builds deploy ramdisks and boots them in QEMU against a real cluster."""

import argparse
import hashlib
import json
import re
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path

from tests.testbed import web
from tests.testbed.checks import Failure, check
from tests.testbed.cluster import Cluster
from tests.testbed.processes import run
from tests.testbed.redfish import Bmc, CallbackSystem
from tests.testbed.vm.lab import Lab
from tests.testbed.vm.qemu import BOOT_SECONDS, Machine, card, cd, tap, usb_stick
from tests.testbed.vm.ramdisks import BUILD_SECONDS, PACKAGES, Ramdisks
from tests.testbed.vm.switch import Switch

# The machine's first card, and the test's address on its network.
MAC = "52:54:00:77:00:01"
HOST = "10.77.0.1"
HERE = Path(__file__).resolve().parent
BUILDER = HERE.parents[1] / "deploy/ramdisk"
ISO = "bessemer-ramdisk.iso"
MARK = b"# bessemer: the network of this machine"
FLAT_BATTERY = ["-rtc", "base=2000-01-01"]
REPORT = '--plugin-steps=[{"step": "report", "priority": 50}]'
BUILT_IN_URL = "http://10.77.0.9:6385"
# Options of the amd64 ramdisks.
VARIANTS = {
    "generic": [],
    "backports": ["--backports"],
    "site": ["--kernel-package", "linux-image-cloud-amd64", "--no-nic-firmware", "--api-url", BUILT_IN_URL],
}


class Builds:
    """Builds each ramdisk when it is first needed."""

    def __init__(self, directory: Path, ramdisks: Ramdisks, arm64_agent: Path | None) -> None:
        self.directory, self.ramdisks, self.arm64_agent = directory, ramdisks, arm64_agent

    def command(self, output: Path, *options: str | Path, builder: Path = BUILDER / "build") -> list[str | Path]:
        return [builder, *self.ramdisks.arguments(output), *options]

    def get(self, variant: str) -> Path:
        return self.ramdisks.get(["--step-plugin", HERE / "report", *VARIANTS[variant]])


def files_in(ramdisk: Path) -> set[str]:
    return set(run("sh", "-c", 'zstdcat "$0" | cpio --quiet --list', ramdisk / "initramfs.zst").splitlines())


def download(url: str, path: Path) -> Path:
    response = web.request("GET", url)
    check(response.status == 200, f"GET {url}: status {response.status}")
    path.write_bytes(response.body)
    return path


def start_cluster(lab: Lab, host: str, ramdisk: Path, images: Path | None = None) -> Cluster:
    """Starts a cluster on `host`, with certificates that have just been issued."""
    cluster = lab.enter_context(Cluster(directory=lab.dir / "cluster", host=host))
    cluster.cli_seconds += BOOT_SECONDS
    http = {"listen": cluster.address("conductor/http"), "ramdisk_dir": str(ramdisk), "insecure": True}
    cluster.start_all(cache={"file_roots": [str(images or lab.dir)]}, conductor={"http": http})
    return cluster


def verb(cluster: Cluster, name: str, *arguments: str) -> None:
    cluster.cli("node", name, "vm", *arguments, "--wait", "--timeout", f"{BOOT_SECONDS}s")


def enroll(cluster: Cluster, bmc_url: str, *options: str) -> None:
    """Makes node `vm` manageable."""
    info = [f"--driver-info=redfish_{it}" for it in (f"address={bmc_url}", "username=test", "password=test")]
    cluster.cli("node", "create", "--name=vm", "--driver=redfish", f"--port={MAC}", *info, *options)
    verb(cluster, "manage")


def attach_bmc(lab: Lab, machine: Machine, mode: str = "UEFI") -> Bmc[CallbackSystem]:
    """A BMC that boots the machine from the inserted ISO or from its disk."""

    def power_on(target: str, url: str) -> None:
        machine.power_on(*(cd(download(url, lab.dir / "cd.iso")) if target == "Cd" else []))

    return Bmc(lab, CallbackSystem(power_on, machine.power_off, mode))


def builder(builds: Builds, home: Path) -> None:
    """The builder works outside a checkout, is reproducible, and refuses what would not boot."""
    installed = shutil.copytree(BUILDER, home / "share/ramdisk-builder")
    command = home / "build-ramdisk"
    command.symlink_to(installed / "build")
    output = home / "output"
    other = output / "arm64/initramfs.zst"
    other.parent.mkdir(parents=True)
    other.write_text("another architecture")
    # A ramdisk from the cache may consist of older packages.
    site = home / "site"
    run(*builds.command(site, "--step-plugin", HERE / "report", *VARIANTS["site"]), seconds=BUILD_SECONDS)
    rebuild = builds.command(output, "--step-plugin", HERE / "report", *VARIANTS["site"], builder=command)
    run(*rebuild, seconds=BUILD_SECONDS)
    check((output / "SHA256SUMS").read_text() == (site / "SHA256SUMS").read_text(), "two builds differ")
    check(other.read_text() == "another architecture", "the build changed arm64/")
    check((output / "architecture").read_text() == "amd64\n", "the file `architecture` is wrong")
    check(not any(it.startswith("lib/firmware/") for it in files_in(site)), "--no-nic-firmware left firmware in")

    def refused(reason: str, *options: str) -> None:
        result = subprocess.run(builds.command(output, *options, builder=command), capture_output=True, text=True)
        check(result.returncode and reason in result.stderr, f"expected `{reason}`, got: {result.stderr}")

    refused("is not built for arm64", "--arch", "arm64")
    refused("neither amd64 nor arm64", "--arch", "riscv64")
    with open(installed / "programs", "a") as listed:
        listed.write("base absent\n")
    refused("cannot run absent: /bin/absent is missing", *VARIANTS["site"])
    with open(installed / "modules", "a") as modules:
        modules.write("+drivers/net/absent.ko\n")
    refused("lacks required modules: drivers/net/absent.ko", *VARIANTS["site"])

    for variant in ("generic", "backports"):
        files = files_in(builds.get(variant))
        names = {Path(it).name for it in files}
        drivers = "md-mod raid1 raid456 nls_cp437 virtio_blk virtio_net mmc_block bonding 8021q"
        for module in f"{drivers} ice idpf ionic bnxt_en mpi3mr".split():
            check(f"{module}.ko" in names, f"the {variant} ramdisk lacks module {module}")
        for firmware in "bnx2/ bnx2x/ qed/ intel/ice/ddp/ice.pkg tigon/tg3.bin cxgb4/t6fw.bin".split():
            check(any(it.startswith(f"lib/firmware/{firmware}") for it in files), f"{variant} lacks {firmware}")
        unused = [it for it in files if re.match("lib/firmware/(i915|nvidia|rtlwifi|rtw88)", it)]
        check(not unused, f"the {variant} ramdisk has firmware that no module asks for: {unused}")


def programs(builds: Builds, home: Path) -> None:
    """The build's check names a program that is missing, is a busybox applet, or lacks a library."""
    run("sh", "-c", 'zstdcat "$0" | cpio --quiet --extract -D "$1"', builds.get("site") / "initramfs.zst", home)
    command: list[str | Path] = [BUILDER / "checkprograms", BUILDER / "programs", home, "base"]
    run(*command)
    for path, link, reason in (
        ("bin/hdparm", "", "hdparm: /bin/hdparm is missing"),
        ("bin/hdparm", "/bin/true", "hdparm: /bin/hdparm is missing"),
        ("bin/mke2fs", "busybox", "mke2fs: /bin/mke2fs is only a busybox applet"),
        ("bin/mtools", "", "mcopy: /bin/mcopy is missing"),
        ("lib/libudev.so.1", "", "mdadm: /lib/libudev.so.1 is missing"),
        ("lib64/ld-linux-x86-64.so.2", "", "mmd: /lib64/ld-linux-x86-64.so.2 is missing"),
    ):
        original = (home / path).rename(home / "original")
        if link:
            (home / path).symlink_to(link)
        result = subprocess.run(command, capture_output=True, text=True)
        check(result.returncode and reason in result.stderr, f"expected `{reason}`, got: {result.stderr}")
        original.replace(home / path)


def secure_boot(builds: Builds, home: Path) -> None:
    """With Secure Boot on, the firmware refuses the unsigned UKI, and a machine is inspected from the virtual CD."""
    ramdisk = builds.get("generic")
    unsigned = home / "unsigned.img"
    run("mkfs.vfat", "-C", unsigned, str(128 << 10))
    run("mmd", "-i", unsigned, "::/EFI", "::/EFI/BOOT")
    run("mcopy", "-i", unsigned, ramdisk / "bessemer-ramdisk.efi", "::/EFI/BOOT/BOOTX64.EFI")
    with Lab(home) as lab:
        machine = Machine(lab, "secure-boot", tap(lab, "lan", MAC, f"{HOST}/24"))
        machine.power_on(*usb_stick(unsigned))
        machine.expect("Access Denied")
        machine.power_off()

        lab.dhcp("dhcp-range=10.77.0.100,10.77.0.100")
        cluster = start_cluster(lab, HOST, ramdisk)
        enroll(cluster, attach_bmc(lab, machine).url)
        verb(cluster, "inspect")
        machine.expect("firmware  UEFI, Secure Boot on", 0)


def http_boot(builds: Builds, home: Path) -> None:
    """With Secure Boot on, a machine runs a clean step after UEFI HTTP boot, and gets the settings in its ISO."""
    ramdisk = builds.get("generic")
    with Lab(home) as lab:
        machine = Machine(lab, "secure-boot", tap(lab, "lan", MAC, f"{HOST}/24"))
        urls = []

        # OVMF has no BMC that could set the URL, so DHCP passes it on.
        def power_on(target: str, url: str) -> None:
            urls.append(url)
            vendor_class = "dhcp-option-force=option:vendor-class,HTTPClient"
            lab.dhcp("dhcp-range=10.77.0.100,10.77.0.100", f"dhcp-boot={url}", vendor_class)
            no_pxe = [f"-fw_cfg name=opt/org.tianocore/IPv{it}PXESupport,string=n" for it in (4, 6)]
            machine.power_on(*" ".join(no_pxe).split(), "-set", "device.lan-card.bootindex=0")

        bmc = Bmc(lab, CallbackSystem(power_on, machine.power_off, "UEFI"))
        cluster = start_cluster(lab, HOST, ramdisk)
        enroll(cluster, bmc.url)
        # Only Ironic's API accepts this value.
        cluster.rest("PATCH", "/v1/nodes/vm", [{"op": "replace", "path": "/boot_interface", "value": "redfish-https"}])
        verb(cluster, "clean", REPORT)
        machine.expect('BdsDxe: starting .*"UEFI HTTPv4', 0)
        machine.expect("firmware  UEFI, Secure Boot on", 0)
        machine.expect("REPORT boot token " + Path(urls[0]).stem.replace("_", r"\."), 0)


def network(builds: Builds, home: Path) -> None:
    """A machine whose clock says 2000 reaches a TLS cluster by DHCPv6 on a VLAN of an LACP bond. It boots by BIOS."""
    ramdisk = builds.get("generic")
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
    with Lab(home) as lab:
        switch = Switch("vlan101", 101)
        lab.callback(switch.close)
        lab.configure("vlan101", "fd00:101::1/64")
        fds = [cable.fileno() for cable in switch.cables]
        cards = [
            *card("a", f"socket,fd={fds[0]}", MAC),
            *card("b", f"socket,fd={fds[1]}", second),
            *tap(lab, "c", third, f"{HOST}/24", "fd00:3::1/64"),
            # Not in network_data, so it tries both DHCP and DHCPv6.
            *tap(lab, "d", fourth, "fd00:4::1/64"),
        ]
        machine = Machine(lab, "bios", cards + FLAT_BATTERY, fds)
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
        cluster = start_cluster(lab, "fd00:101::1", ramdisk)
        enroll(cluster, attach_bmc(lab, machine, "Legacy").url, f"--network-data={json.dumps(network_data)}")
        verb(cluster, "clean", REPORT)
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
        check(switch.ports_in_sync == {0, 1}, f"LACP is in sync on ports {switch.ports_in_sync}")


def kernel_arguments(builds: Builds, home: Path) -> None:
    """The backports kernel, booted with the iPXE script's arguments and a clock that says 2000, cleans a machine."""
    ramdisk = builds.get("backports")
    with Lab(home) as lab:
        machine = Machine(lab, "bios", tap(lab, "lan", MAC, f"{HOST}/24") + FLAT_BATTERY)

        def power_on(target: str, url: str) -> None:
            script_url = f"http://{cluster.address('conductor/http')}/v1/boot.ipxe?mac={MAC}"
            script = download(script_url, home / "boot.ipxe").read_text()
            (arguments,) = re.findall(r"initrd=initrd (.*) \|\|", script)
            files = ["-kernel", f"{ramdisk}/vmlinuz", "-initrd", f"{ramdisk}/initramfs.zst"]
            machine.power_on(*files, "-append", arguments)

        bmc = Bmc(lab, CallbackSystem(power_on, machine.power_off, "Legacy"))
        lab.dhcp("dhcp-range=10.77.0.100,10.77.0.100")
        cluster = start_cluster(lab, HOST, ramdisk)
        enroll(cluster, bmc.url, "--boot-interface=ipxe")
        with open(machine.disk, "rb") as disk:
            run("sgdisk", "--new=1:0:0", disk.name)
            verb(cluster, "provide")
            check(b"EFI PART" not in disk.read(4096), "the partition table is still there")
        machine.expect(r"Linux 6\.(?!1\.)", 0)
        machine.expect("The clock was behind, at 2000-01-01", 0)


def settings(builds: Builds, home: Path) -> None:
    """A generic ramdisk on a USB stick says that it has no API address, and a built-in address wins over the ISO's."""
    generic, site = builds.get("generic"), builds.get("site")
    iso = bytearray((site / ISO).read_bytes())
    start = iso.index(MARK)
    iso[start : start + 4096] = b"api_urls http://10.77.0.8:6385\ntime 1000000000\n".ljust(4096, b"\n")
    (home / ISO).write_bytes(iso)
    epoch = re.findall(r"source-date-epoch (\d+)", (generic / "inputs").read_text())[0]
    with Lab(home) as lab:
        machine = Machine(lab, "secure-boot", tap(lab, "lan", MAC, f"{HOST}/24"))
        lab.dhcp("dhcp-range=10.77.0.100,10.77.0.100")
        machine.power_on(*usb_stick(generic / ISO), *FLAT_BATTERY)
        machine.expect("this ramdisk has no API address")
        machine.expect("It is now " + time.strftime("%F %T", time.gmtime(int(epoch))), 0)

        machine.power_on(*cd(home / ISO))
        machine.expect(r"API +\S+\s")
        machine.expect(f"API +{BUILT_IN_URL}\\s", 0)
        check("The clock was behind" not in machine.console(), "a correct clock was set back")


def arm64(builds: Builds, home: Path) -> None:
    """The ramdisk in ramdisk_dir/arm64 boots with Secure Boot, and deploys a system that then boots."""
    if builds.arm64_agent is None:
        raise Failure("this scenario needs --arm64-agent")
    top, image = builds.directory / "both", builds.directory / "arm64.raw"
    if not image.exists():
        shutil.copytree(builds.get("site"), top, dirs_exist_ok=True)
        run(*builds.command(top / "arm64", "--arch", "arm64", "--agent", builds.arm64_agent), seconds=BUILD_SECONDS)
        run(HERE / "build-arm64-image", builds.ramdisks.packages, image, seconds=BUILD_SECONDS)
    check((top / "arm64/architecture").read_text() == "arm64\n", "the file `architecture` is wrong")
    with Lab(home) as lab:
        lan = tap(lab, "lan", MAC, f"{HOST}/24")
        lab.dhcp("dhcp-range=10.77.0.100,10.77.0.100")
        machine = Machine(lab, "arm64-secure-boot", lan)
        machine.power_on(*cd(top / "arm64" / ISO))
        machine.expect("firmware  UEFI, Secure Boot on")
        machine.power_off()

        # The system to deploy is unsigned.
        machine = Machine(lab, "arm64", lan)
        cluster = start_cluster(lab, HOST, top, builds.directory)
        enroll(cluster, attach_bmc(lab, machine).url, "--property=cpu_arch=aarch64", "--automated-clean=false")
        verb(cluster, "provide")
        checksum = hashlib.sha256(image.read_bytes()).hexdigest()
        verb(cluster, "deploy", f"--image=file://{image}", f"--checksum={checksum}", "--meta-data=hostname=arm.example")
        machine.expect("DEPLOYED-SYSTEM host arm.example")


SCENARIOS: dict[str, Callable[[Builds, Path], None]] = {
    it.__name__.replace("_", "-"): it
    for it in (builder, programs, secure_boot, http_boot, network, kernel_arguments, settings, arm64)
}


def main() -> int:
    parser = argparse.ArgumentParser(
        prog="tests/machines/ramdisk/run",
        description=__doc__,
        epilog="scenarios:\n" + "\n".join(f"  {name}: {it.__doc__}" for name, it in SCENARIOS.items()),
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("scenarios", nargs="*", metavar="SCENARIO", help="default: all but arm64")
    parser.add_argument("--arm64-agent", type=Path, metavar="PATH", help="bessemer-agent, built for arm64")
    parser.add_argument("--cache", type=Path, default=PACKAGES, metavar="DIR")
    parser.add_argument("--keep", type=Path, metavar="DIR", help="keep logs here, and reuse the builds for arm64")
    arguments = parser.parse_args()
    names = arguments.scenarios or [it for it in SCENARIOS if it != "arm64"]
    if unknown := set(names) - set(SCENARIOS):
        parser.error(f"unknown scenarios: {', '.join(unknown)}")
    if ("arm64" in names) != bool(arguments.arm64_agent):
        parser.error("the scenario arm64 and --arm64-agent require each other")

    failed = False
    ramdisks = Ramdisks(arguments.cache.resolve())
    with ramdisks, tempfile.TemporaryDirectory(prefix="bessemer-ramdisk-") as temporary:
        directory = (arguments.keep or Path(temporary)).resolve()
        builds = Builds(directory / "builds", ramdisks, arguments.arm64_agent)
        for name in names:
            home = directory / name
            shutil.rmtree(home, ignore_errors=True)
            home.mkdir(parents=True)
            start, result = time.monotonic(), "ok"
            try:
                SCENARIOS[name](builds, home)
            except (Failure, subprocess.TimeoutExpired) as failure:
                failed, result = True, "FAILED"
                print(failure)
            print(f"{name}: {result}, {time.monotonic() - start:.0f} s", flush=True)
    return int(failed)


if __name__ == "__main__":
    sys.exit(main())
