"""Deploys Debian with kexec, and judges by the console, the BMC's requests and an SSH login.

The system is Debian 12, unless the test's name says otherwise.
"""

import json
import re
import time

import pytest

from tests.testbed.checks import check_contains
from tests.testbed.vm.disks import image_options
from tests.testbed.vm.server import GUEST, MAC, NODE

from .deployment import BOOT_ID, RUNS, USER_DATA, USER_DATA_LINE, Deployment, deploy_options
from .images import DEBIAN_13, image
from .recorder import FIRMWARE_LINE, KERNEL_LINE

pytestmark = pytest.mark.full(shard=16)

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
    "networks": [{"id": "lan", "type": "ipv4", "link": "lan", "ip_address": GUEST, "netmask": "255.255.255.0"}],
    "services": [],
}


def check_boots(deployment: Deployment, *, firmware: int, kernels: int, by_bmc: bool = True) -> None:
    """Counts the starts of the firmware and of deployed kernels since the order."""
    recorder, since = deployment.recorder, deployment.ordered_at
    assert sum(it >= since for it in recorder.firmware_starts) == firmware, "starts of the machine"
    assert len(recorder.lines(FIRMWARE_LINE, since)) == firmware, "the firmware's lines on the console"
    assert len(recorder.lines(KERNEL_LINE, since)) == kernels, "starts of a deployed kernel"
    resets = [json.loads(it.body)["ResetType"] for it in recorder.requests(since) if it.path.endswith(".Reset")]
    assert resets == ["ForceOff", "On"] * (firmware if by_bmc else 0), "the power requests at the BMC"


def check_loader(deployment: Deployment, *, is_kexec: bool) -> None:
    loader = deployment.ssh(f"od -An -tx1 -j{LOADER_OFFSET} -N1 /sys/kernel/boot_params/data")
    assert (loader == KEXEC_LOADER) == is_kexec, f"the running kernel's type_of_loader is 0x{loader}"


def check_user_data(deployment: Deployment, boot_id: str) -> None:
    """Waits for cloud-init. The user data must have run once, in the boot with this id."""
    deployment.wait_for_cloud_init()
    assert deployment.ssh(f"cat {RUNS}").split() == [boot_id], "the boots in which the user data ran"
    # A power cut may lose the file's content, but not the console's.
    assert len(deployment.recorder.lines(USER_DATA_LINE, deployment.ordered_at)) == 1, (
        "runs of the user data on the console"
    )


def check_records(deployment: Deployment, patterns: list[str], phases: list[str]) -> None:
    """Checks the steps' notes about the boot against regular expressions, and the events."""
    deployment.wait_for_operation()
    assert deployment.cluster.state(NODE) == "active", "the node's state"
    notes = [it for step in deployment.steps() for it in step.get("notes", [])]
    for note in notes:
        print(f"  {note}")
        check_contains(" ".join(deployment.verb("show").split()), note, "`node show`")
    notes = [it for it in notes if it.startswith((LOADED, STARTED, FIRMWARE_BOOT))]
    matches = len(notes) == len(patterns) and all(map(re.match, patterns, notes))
    assert matches, f"expected notes like {patterns}, found {notes}"
    operation = "operation", "show", deployment.operation
    check_contains(" ".join(deployment.cluster.cli(*operation).split()), notes[-1], "`operation show`")
    assert notes[-1] in deployment.cluster.json(*operation).get("notes", []), "the operation's JSON lacks the note"
    found = [it["data"]["phase"] for it in deployment.server.events() if it["type"] == "node.kexec_advanced"]
    assert found == phases, "the phases in the events"


def check_kexec(deployment: Deployment, kernel: str) -> str:
    """Requires a login without a firmware boot. Returns the kernel's command line."""
    deployment.log_in()
    check_boots(deployment, firmware=0, kernels=1)
    check_loader(deployment, is_kexec=True)
    check_user_data(deployment, deployment.ssh(f"cat {BOOT_ID}"))
    check_records(deployment, [f"{LOADED}.*{kernel}", STARTED], ["requested", "loaded", "started"])
    check_boots(deployment, firmware=0, kernels=1)
    assert deployment.recorder.media["CD"] is None, "the BMC's virtual CD"
    return deployment.ssh("cat /proc/cmdline")


def check_reboot(deployment: Deployment, command_line: str) -> None:
    """A reboot through the loader has the same command line, and does no first-boot work."""
    first_boot, since = deployment.ssh(f"cat {BOOT_ID}"), time.time()
    deployment.ssh("sudo systemd-run --quiet --on-active=1 --timer-property=AccuracySec=1ms systemctl reboot")
    deployment.expect(FIRMWARE_LINE, since)
    deployment.expect(KERNEL_LINE, since)
    deployment.log_in()
    check_loader(deployment, is_kexec=False)
    assert command_line == deployment.ssh("cat /proc/cmdline"), "the command line after kexec"
    check_user_data(deployment, first_boot)


def check_fallback(deployment: Deployment, reason: str, *, after_kexec: bool = False) -> None:
    """Requires exactly one firmware boot, in which cloud-init does its first-boot work."""
    deployment.expect(KERNEL_LINE, deployment.expect(FIRMWARE_LINE).at)
    deployment.log_in()
    check_loader(deployment, is_kexec=False)
    check_user_data(deployment, deployment.ssh(f"cat {BOOT_ID}"))
    note = f"{FIRMWARE_BOOT}.*{reason}"
    if after_kexec:
        check_records(deployment, [LOADED, note], ["requested", "loaded", "abandoned"])
    else:
        check_records(deployment, [note], ["requested"])
    check_boots(deployment, firmware=1, kernels=2 if after_kexec else 1)


def check_debian_13(deployment: Deployment) -> None:
    assert deployment.ssh(". /etc/os-release; echo $ID $VERSION_ID") == "debian 13", "the deployed system"
    version = deployment.ssh("dpkg-query --show --showformat='${Version}' cloud-init")
    print(f"  cloud-init {version}")
    numbers = tuple(map(int, re.findall(r"\d+", version)))
    assert numbers >= CURRENT_CLOUD_INIT, f"cloud-init {version} is older than {CURRENT_CLOUD_INIT}"


def test_grub(server):
    """Debian's GRUB, with a preview. The command line equals that after a reboot."""
    disk = image("grub")
    deployment = Deployment(server)
    options = [*deploy_options(disk), "--kexec"]
    check_contains(deployment.verb("deploy", *options, "--dry-run"), "kexec: ", "the preview")
    preview = deployment.verb("deploy", *image_options(disk), "--kexec", "--dry-run")
    check_contains(preview, FIRMWARE_BOOT, "the preview without a config drive")
    deployment.order("deploy", *options)
    check_reboot(deployment, check_kexec(deployment, "/boot/vmlinuz-"))


def test_boot_partition(server):
    """/boot on partition 16, by `driver_info.kexec`, on firmware that enforces Secure Boot."""
    disk = image("boot-partition")
    deployment = Deployment(server, "--driver-info=kexec=true", firmware="secure-boot")
    deployment.order("deploy", *deploy_options(disk))
    command_line = check_kexec(deployment, "/vmlinuz-")
    check_contains(deployment.ssh("cat /sys/kernel/security/lockdown"), "[integrity]", "the kernel's lockdown")
    check_reboot(deployment, command_line)


def test_xfs(server):
    """/boot and the root on XFS, with `--wait-for-boot`."""
    disk = image("xfs")
    deployment = Deployment(server)
    deployment.order("deploy", *deploy_options(disk), "--kexec", "--wait-for-boot")
    assert deployment.recorder.lines(USER_DATA_LINE, deployment.ordered_at), (
        "the command ended before the user data ran"
    )
    check_reboot(deployment, check_kexec(deployment, "/vmlinuz-"))


def test_blscfg(server):
    """RHEL's saved entry, in a rebuild. No loader here can boot it, so there is no reboot."""
    first, disk = image("grub"), image("blscfg")
    deployment = Deployment(server)
    deployment.order("deploy", *image_options(first), "--wait")
    deployment.order("rebuild", *deploy_options(disk), "--kexec")
    # A rebuild must boot the ramdisk. No firmware boot may follow that.
    deployment.ordered_at = deployment.expect("Bessemer deploy ramdisk, Linux").at
    words = check_kexec(deployment, "/vmlinuz-").split()
    release, uuid = deployment.ssh("uname -r"), deployment.ssh("findmnt --noheadings --output UUID /")
    expected = f"BOOT_IMAGE=/vmlinuz-{release} root=UUID={uuid} ro console=ttyS0 loglevel=6 net.ifnames=0"
    expected += f" no_timer_check cryptomgr.notests mitigations=off entry={release}"
    assert words == expected.split(), "the command line"


def test_systemd_boot(server):
    """The default of three entries on the ESP, with two initrds."""
    disk = image("systemd-boot")
    deployment = Deployment(server)
    deployment.order("deploy", *deploy_options(disk), "--kexec")
    command_line = check_kexec(deployment, "/debian/linux")
    deployment.ssh("ls /run/first-initrd")
    check_reboot(deployment, command_line)


def test_uki(server):
    """A unified kernel image that systemd-boot finds in EFI/Linux."""
    disk = image("uki")
    deployment = Deployment(server)
    deployment.order("deploy", *deploy_options(disk), "--kexec")
    check_reboot(deployment, check_kexec(deployment, "debian.efi"))


def test_debian_13_kexec(server):
    """A current cloud-init runs the boot hook of `--kexec`, and has no error after a reboot either."""
    disk = image("grub", DEBIAN_13)
    deployment = Deployment(server)
    deployment.order("deploy", *deploy_options(disk), "--kexec")
    command_line = check_kexec(deployment, "/boot/vmlinuz-")
    check_debian_13(deployment)
    check_reboot(deployment, command_line)


def test_debian_13_wait_for_boot(server):
    """A current cloud-init sends the report of `--wait-for-boot`, after a firmware boot."""
    disk = image("grub", DEBIAN_13)
    deployment = Deployment(server)
    deployment.order("deploy", *deploy_options(disk), "--wait-for-boot")
    assert deployment.recorder.lines(USER_DATA_LINE, deployment.ordered_at), (
        "the command ended before the user data ran"
    )
    assert deployment.cluster.state(NODE) == "active", "the node's state"
    deployment.log_in()
    check_debian_13(deployment)
    check_user_data(deployment, deployment.ssh(f"cat {BOOT_ID}"))
    check_boots(deployment, firmware=1, kernels=1)


def test_refused_kernel(server):
    """The ramdisk's kernel refuses kexec_file_load, on a machine that boots by iPXE."""
    disk = image("grub")
    server.kernel_arguments.append("sysctl.kernel.kexec_load_disabled=1")
    deployment = Deployment(server, "--boot-interface=ipxe")
    deployment.order("deploy", *deploy_options(disk), "--kexec")
    check_fallback(deployment, "kexec is disabled")


def test_unknown_variable(server):
    """The command line has a variable that only GRUB can compute."""
    disk = image("probed-variable")
    deployment = Deployment(server)
    deployment.order("deploy", *deploy_options(disk), "--kexec")
    check_fallback(deployment, "probed_type")
    check_contains(deployment.ssh("cat /proc/cmdline"), "probed=ext2", "the command line")


@pytest.mark.parametrize("kills_conductor", [False, True], ids=["same_conductor", "killed_conductor"])
def test_silent_system(server, kills_conductor):
    """The network is dead after the kexec, and cloud-init waits for the firmware boot."""
    disk = image("grub")
    options = f"--driver-info=kexec_seconds={SILENT_SECONDS}", f"--network-data={json.dumps(STATIC_NETWORK)}"
    deployment = Deployment(server, *options, conductors=2 if kills_conductor else 1)
    deployment.recorder.loses_network = True
    deployment.order("deploy", *deploy_options(disk), "--node-network-data", "--kexec")
    kernel = deployment.expect(KERNEL_LINE)
    network_stage = deployment.expect("Cloud-init .* running 'init' at")
    check_boots(deployment, firmware=0, kernels=1)
    if kills_conductor:
        server.cluster.crash(server.status()["claim"]["conductor_id"])
    check_fallback(deployment, f"did not call within {SILENT_SECONDS} s", after_kexec=True)
    restart = deployment.recorder.firmware_starts[-1]
    print(f"  the firmware started {restart - kernel.at:.0f} s after the kexec")
    assert restart - deployment.ordered_at >= SILENT_SECONDS, "the conductor did not wait for `kexec_seconds`"
    assert restart - kernel.at < 2 * SILENT_SECONDS, "the conductor waited for more than twice `kexec_seconds`"
    held = restart - network_stage.at
    assert held >= HELD_SECONDS, f"cloud-init was held for only {held:.0f} s, which does not test the boot hook"


def test_own_reset(server):
    """The system resets itself after the kexec. Its user data may outlast `kexec_seconds`."""
    disk = image("grub")
    deployment = Deployment(server, f"--driver-info=kexec_seconds={SILENT_SECONDS}")
    waiting = "the user data is waiting"
    pause = f"  - echo {waiting} >/dev/console\n  - until test -e /run/proceed; do sleep 1; done\n"
    deployment.cluster.write("user-data", USER_DATA.replace("runcmd:\n", f"runcmd:\n{pause}"))
    deployment.recorder.resets_itself = True
    deployment.order("deploy", *deploy_options(disk), "--kexec")
    timeout_at = deployment.expect(KERNEL_LINE).at + SILENT_SECONDS
    assert deployment.expect(waiting).at < timeout_at, "the user data began too late to test the timeout"
    time.sleep(max(0, timeout_at + 15 - time.time()))
    check_boots(deployment, firmware=1, kernels=2, by_bmc=False)
    deployment.log_in()
    check_loader(deployment, is_kexec=False)
    deployment.ssh("sudo touch /run/proceed")
    check_user_data(deployment, deployment.ssh(f"cat {BOOT_ID}"))
    check_records(deployment, [LOADED, STARTED], ["requested", "loaded", "started"])
    check_boots(deployment, firmware=1, kernels=2, by_bmc=False)
