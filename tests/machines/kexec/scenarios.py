"""Deploys Debian with kexec, and judges by the console, the BMC's requests and an SSH login.

The system is Debian 12, unless the scenario's name says otherwise.
"""

import json
import re
import sys
import time
from pathlib import Path

from deployment import BOOT_ID, NODE, RUNS, USER_DATA, USER_DATA_LINE, Site
from images import DEBIAN_13, build_root_archives, image
from server import ADDRESS, FIRMWARE_LINE, KERNEL_LINE, MAC
from tests.testbed.checks import check, check_contains
from tests.testbed.vm import suite
from tests.testbed.vm.lab import Lab

LOADED, STARTED, FIRMWARE_BOOT = "kexec: loaded ", "started by kexec: ", "firmware boot: "
# The boot protocol's `type_of_loader` is at this offset, and has this value after a kexec.
LOADER_OFFSET, KEXEC_LOADER = 0x210, "d0"
# Without the boot hook, cloud-init gets from its network stage to the user data in about 15 s.
HELD_SECONDS = 45
SILENT_SECONDS = 120
# From this version on, cloud-init's local stage reads the vendor data too, and requires a string.
CURRENT_CLOUD_INIT = 24, 4
# With DHCP, a system without a network would not reach cloud-init's network stage for two minutes.
STATIC_NETWORK = {
    "links": [{"id": "lan", "type": "phy", "ethernet_mac_address": MAC}],
    "networks": [{"id": "lan", "type": "ipv4", "link": "lan", "ip_address": ADDRESS, "netmask": "255.255.255.0"}],
    "services": [],
}

Fixture = tuple[Lab, Path]


def check_equal(found: object, expected: object, subject: str) -> None:
    check(found == expected, f"{subject}: expected {expected!r}, found {found!r}")


def check_boots(site: Site, *, firmware: int, kernels: int, by_bmc: bool = True) -> None:
    """Counts the starts of the firmware and of deployed kernels since the order."""
    server, since = site.server, site.ordered_at
    check_equal(sum(it >= since for it in server.firmware_starts), firmware, "starts of the machine")
    check_equal(len(server.lines(FIRMWARE_LINE, since)), firmware, "the firmware's lines on the console")
    check_equal(len(server.lines(KERNEL_LINE, since)), kernels, "starts of a deployed kernel")
    resets = [json.loads(it.body)["ResetType"] for it in server.requests(since) if it.path.endswith(".Reset")]
    check_equal(resets, ["ForceOff", "On"] * firmware if by_bmc else [], "the power requests at the BMC")


def check_loader(site: Site, *, is_kexec: bool) -> None:
    loader = site.ssh(f"od -An -tx1 -j{LOADER_OFFSET} -N1 /sys/kernel/boot_params/data")
    check((loader == KEXEC_LOADER) == is_kexec, f"the running kernel's type_of_loader is 0x{loader}")


def check_user_data(site: Site, boot_id: str) -> None:
    """Waits for cloud-init. The user data must have run once, in the boot with this id."""
    site.wait_for_cloud_init()
    check_equal(site.ssh(f"cat {RUNS}").split(), [boot_id], "the boots in which the user data ran")
    # A power cut may lose the file's content, but not the console's.
    check_equal(len(site.server.lines(USER_DATA_LINE, site.ordered_at)), 1, "runs of the user data on the console")


def check_records(site: Site, patterns: list[str], phases: list[str]) -> None:
    """Checks the steps' notes about the boot against regular expressions, and the events."""
    site.wait_for_operation()
    check_equal(site.state(NODE), "active", "the node's state")
    notes = [it for step in site.steps() for it in step.get("notes", [])]
    for note in notes:
        print(f"  {note}")
        check_contains(" ".join(site.verb("show").split()), note, "`node show`")
    notes = [it for it in notes if it.startswith((LOADED, STARTED, FIRMWARE_BOOT))]
    matches = len(notes) == len(patterns) and all(map(re.match, patterns, notes))
    check(matches, f"expected notes like {patterns}, found {notes}")
    operation = "operation", "show", site.operation
    check_contains(" ".join(site.cli(*operation).split()), notes[-1], "`operation show`")
    check(notes[-1] in site.json(*operation).get("notes", []), "the operation's JSON lacks the note")
    found = [it["data"]["phase"] for it in site.events() if it["type"] == "node.kexec_advanced"]
    check_equal(found, phases, "the phases in the events")


def check_kexec(site: Site, kernel: str) -> str:
    """Requires a login without a firmware boot. Returns the kernel's command line."""
    site.log_in()
    check_boots(site, firmware=0, kernels=1)
    check_loader(site, is_kexec=True)
    check_user_data(site, site.ssh(f"cat {BOOT_ID}"))
    check_records(site, [f"{LOADED}.*{kernel}", STARTED], ["requested", "loaded", "started"])
    check_boots(site, firmware=0, kernels=1)
    check_equal(site.server.media["CD"], None, "the BMC's virtual CD")
    return site.ssh("cat /proc/cmdline")


def check_reboot(site: Site, command_line: str) -> None:
    """A reboot through the loader has the same command line, and does no first-boot work."""
    first_boot, since = site.ssh(f"cat {BOOT_ID}"), time.time()
    site.ssh("sudo systemd-run --quiet --on-active=1 --timer-property=AccuracySec=1ms systemctl reboot")
    site.expect(FIRMWARE_LINE, since)
    site.expect(KERNEL_LINE, since)
    site.log_in()
    check_loader(site, is_kexec=False)
    check_equal(command_line, site.ssh("cat /proc/cmdline"), "the command line after kexec")
    check_user_data(site, first_boot)


def check_fallback(site: Site, reason: str, *, after_kexec: bool = False) -> None:
    """Requires exactly one firmware boot, in which cloud-init does its first-boot work."""
    site.expect(KERNEL_LINE, site.expect(FIRMWARE_LINE).at)
    site.log_in()
    check_loader(site, is_kexec=False)
    check_user_data(site, site.ssh(f"cat {BOOT_ID}"))
    note = f"{FIRMWARE_BOOT}.*{reason}"
    if after_kexec:
        check_records(site, [LOADED, note], ["requested", "loaded", "abandoned"])
    else:
        check_records(site, [note], ["requested"])
    check_boots(site, firmware=1, kernels=2 if after_kexec else 1)


def check_debian_13(site: Site) -> None:
    check_equal(site.ssh(". /etc/os-release; echo $ID $VERSION_ID"), "debian 13", "the deployed system")
    version = site.ssh("dpkg-query --show --showformat='${Version}' cloud-init")
    print(f"  cloud-init {version}")
    numbers = tuple(map(int, re.findall(r"\d+", version)))
    check(numbers >= CURRENT_CLOUD_INIT, f"cloud-init {version} is older than {CURRENT_CLOUD_INIT}")


def grub(fixture: Fixture) -> None:
    """Debian's GRUB, with a preview. The command line equals that after a reboot."""
    disk = image("grub")
    site = Site(*fixture)
    options = [*site.deploy_options(disk), "--kexec"]
    check_contains(site.verb("deploy", *options, "--dry-run"), "kexec: ", "the preview")
    preview = site.verb("deploy", *site.image_options(disk), "--kexec", "--dry-run")
    check_contains(preview, FIRMWARE_BOOT, "the preview without a config drive")
    site.order("deploy", *options)
    check_reboot(site, check_kexec(site, "/boot/vmlinuz-"))


def boot_partition(fixture: Fixture) -> None:
    """/boot on partition 16, by `driver_info.kexec`, on firmware that enforces Secure Boot."""
    disk = image("boot-partition")
    site = Site(*fixture, "--driver-info=kexec=true", firmware="secure-boot")
    site.order("deploy", *site.deploy_options(disk))
    command_line = check_kexec(site, "/vmlinuz-")
    check_contains(site.ssh("cat /sys/kernel/security/lockdown"), "[integrity]", "the kernel's lockdown")
    check_reboot(site, command_line)


def xfs(fixture: Fixture) -> None:
    """/boot and the root on XFS, with `--wait-for-boot`."""
    disk = image("xfs")
    site = Site(*fixture)
    site.order("deploy", *site.deploy_options(disk), "--kexec", "--wait-for-boot")
    check(site.server.lines(USER_DATA_LINE, site.ordered_at), "the command ended before the user data ran")
    check_reboot(site, check_kexec(site, "/vmlinuz-"))


def blscfg(fixture: Fixture) -> None:
    """RHEL's saved entry, in a rebuild. No loader here can boot it, so there is no reboot."""
    first, disk = image("grub"), image("blscfg")
    site = Site(*fixture)
    site.order("deploy", *site.image_options(first), "--wait")
    site.order("rebuild", *site.deploy_options(disk), "--kexec")
    # A rebuild must boot the ramdisk. No firmware boot may follow that.
    site.ordered_at = site.expect("Bessemer deploy ramdisk, Linux").at
    words = check_kexec(site, "/vmlinuz-").split()
    release, uuid = site.ssh("uname -r"), site.ssh("findmnt --noheadings --output UUID /")
    expected = f"BOOT_IMAGE=/vmlinuz-{release} root=UUID={uuid} ro console=ttyS0 loglevel=6 net.ifnames=0"
    expected += f" no_timer_check cryptomgr.notests mitigations=off entry={release}"
    check_equal(words, expected.split(), "the command line")


def systemd_boot(fixture: Fixture) -> None:
    """The default of three entries on the ESP, with two initrds."""
    disk = image("systemd-boot")
    site = Site(*fixture)
    site.order("deploy", *site.deploy_options(disk), "--kexec")
    command_line = check_kexec(site, "/debian/linux")
    site.ssh("ls /run/first-initrd")
    check_reboot(site, command_line)


def uki(fixture: Fixture) -> None:
    """A unified kernel image that systemd-boot finds in EFI/Linux."""
    disk = image("uki")
    site = Site(*fixture)
    site.order("deploy", *site.deploy_options(disk), "--kexec")
    check_reboot(site, check_kexec(site, "debian.efi"))


def debian_13_kexec(fixture: Fixture) -> None:
    """A current cloud-init runs the boot hook of `--kexec`, and has no error after a reboot either."""
    disk = image("grub", DEBIAN_13)
    site = Site(*fixture)
    site.order("deploy", *site.deploy_options(disk), "--kexec")
    command_line = check_kexec(site, "/boot/vmlinuz-")
    check_debian_13(site)
    check_reboot(site, command_line)


def debian_13_wait_for_boot(fixture: Fixture) -> None:
    """A current cloud-init sends the report of `--wait-for-boot`, after a firmware boot."""
    disk = image("grub", DEBIAN_13)
    site = Site(*fixture)
    site.order("deploy", *site.deploy_options(disk), "--wait-for-boot")
    check(site.server.lines(USER_DATA_LINE, site.ordered_at), "the command ended before the user data ran")
    check_equal(site.state(NODE), "active", "the node's state")
    site.log_in()
    check_debian_13(site)
    check_user_data(site, site.ssh(f"cat {BOOT_ID}"))
    check_boots(site, firmware=1, kernels=1)


def refused_kernel(fixture: Fixture) -> None:
    """The ramdisk's kernel refuses kexec_file_load, on a machine that boots by iPXE."""
    disk = image("grub")
    site = Site(*fixture, ramdisk_arguments="sysctl.kernel.kexec_load_disabled=1")
    site.order("deploy", *site.deploy_options(disk), "--kexec")
    check_fallback(site, "kexec is disabled")


def unknown_variable(fixture: Fixture) -> None:
    """The command line has a variable that only GRUB can compute."""
    disk = image("probed-variable")
    site = Site(*fixture)
    site.order("deploy", *site.deploy_options(disk), "--kexec")
    check_fallback(site, "probed_type")
    check_contains(site.ssh("cat /proc/cmdline"), "probed=ext2", "the command line")


def deploy_silent_system(fixture: Fixture, *, kills_conductor: bool) -> None:
    disk = image("grub")
    options = f"--driver-info=kexec_seconds={SILENT_SECONDS}", f"--network-data={json.dumps(STATIC_NETWORK)}"
    site = Site(*fixture, *options, conductors=2 if kills_conductor else 1)
    site.server.loses_network = True
    site.order("deploy", *site.deploy_options(disk), "--node-network-data", "--kexec")
    kernel = site.expect(KERNEL_LINE)
    network_stage = site.expect("Cloud-init .* running 'init' at")
    check_boots(site, firmware=0, kernels=1)
    if kills_conductor:
        print(f"  killed {site.kill_owner()} {time.time() - kernel.at:.0f} s after the kexec")
    check_fallback(site, f"did not call within {SILENT_SECONDS} s", after_kexec=True)
    restart = site.server.firmware_starts[-1]
    print(f"  the firmware started {restart - kernel.at:.0f} s after the kexec")
    check(restart - site.ordered_at >= SILENT_SECONDS, "the conductor did not wait for `kexec_seconds`")
    check(restart - kernel.at < 2 * SILENT_SECONDS, "the conductor waited for more than twice `kexec_seconds`")
    held = restart - network_stage.at
    check(held >= HELD_SECONDS, f"cloud-init was held for only {held:.0f} s, which does not test the boot hook")


def silent_system(fixture: Fixture) -> None:
    """The network is dead after the kexec. cloud-init waits for the firmware boot."""
    deploy_silent_system(fixture, kills_conductor=False)


def killed_conductor(fixture: Fixture) -> None:
    """As silent-system, and the node's conductor is killed during the wait."""
    deploy_silent_system(fixture, kills_conductor=True)


def own_reset(fixture: Fixture) -> None:
    """The system resets itself after the kexec. Its user data may outlast `kexec_seconds`."""
    disk = image("grub")
    site = Site(*fixture, f"--driver-info=kexec_seconds={SILENT_SECONDS}")
    waiting = "the user data is waiting"
    pause = f"  - echo {waiting} >/dev/console\n  - until test -e /run/proceed; do sleep 1; done\n"
    site.write("user-data", USER_DATA.replace("runcmd:\n", f"runcmd:\n{pause}"))
    site.server.resets_itself = True
    site.order("deploy", *site.deploy_options(disk), "--kexec")
    timeout_at = site.expect(KERNEL_LINE).at + SILENT_SECONDS
    check(site.expect(waiting).at < timeout_at, "the user data began too late to test the timeout")
    time.sleep(max(0, timeout_at + 15 - time.time()))
    check_boots(site, firmware=1, kernels=2, by_bmc=False)
    site.log_in()
    check_loader(site, is_kexec=False)
    site.ssh("sudo touch /run/proceed")
    check_user_data(site, site.ssh(f"cat {BOOT_ID}"))
    check_records(site, [LOADED, STARTED], ["requested", "loaded", "started"])
    check_boots(site, firmware=1, kernels=2, by_bmc=False)


if __name__ == "__main__":
    layouts = [grub, boot_partition, xfs, blscfg, systemd_boot, uki]
    releases = [debian_13_kexec, debian_13_wait_for_boot]
    fallbacks = [refused_kernel, unknown_variable, silent_system, killed_conductor, own_reset]
    scenarios = layouts + releases + fallbacks
    sys.exit(suite.main("kexec", __doc__, scenarios, lambda lab, ramdisk: (lab, ramdisk), build_root_archives))
