"""Stops an adopted system that has a file only in its page cache. The next boot reports whether the file is there."""

import json
from pathlib import Path

import pytest

from tests.testbed.processes import run
from tests.testbed.redfish import SYSTEM
from tests.testbed.vm.disks import GIB
from tests.testbed.vm.ramdisks import KERNEL_ARGUMENTS, PACKAGES, build
from tests.testbed.vm.server import NODE, driver_options

from .bmc import SETTING, WANTED, BiosBmc, ButtonSystem

pytestmark = pytest.mark.full(shard=7)

RUNBOOK = "CUSTOM_TURBO"
LOGIN = "test"
# The BMC shows no boot progress, so a rollout waits this long for the system.
BOOT_SECONDS = 10
SHORT_SHUTDOWN_SECONDS = 10
# Far below the default of `shutdown_seconds`, with room for a busy host.
FORCE_MARGIN_SECONDS = 45


@pytest.fixture(scope="module")
def guest(tmp_path_factory):
    """A directory with the kernel and the initramfs of the system."""
    directory = tmp_path_factory.mktemp("guest")
    build(Path(__file__).with_name("build-guest"), PACKAGES, directory)
    return directory


@pytest.fixture
def ramdisk():
    return None


class AdoptedNode:
    """A node whose system has just written its files. `options` are for `node create`."""

    def __init__(self, server, guest, *options, obeys_button=True):
        words = f"console=ttyS0 quiet {KERNEL_ARGUMENTS}" + ("" if obeys_button else " ignore_power_button")
        server.machine.hardware += ["-kernel", f"{guest}/vmlinuz", "-initrd", f"{guest}/initramfs", "-append", words]
        run("mke2fs", "-q", "-t", "ext4", server.machine.add_disk("SYSTEM", GIB).path, "16M")
        server.start(has_dhcp=False)
        self.cluster = server.cluster
        self.system = ButtonSystem(server.lab, server.machine)
        self.bmc = BiosBmc(server.lab, self.system)
        self.system.power_on()
        options += (f"--driver-info=boot_seconds={BOOT_SECONDS}", f"--trait={RUNBOOK}", "--automated-clean=false")
        server.enroll(*options, bmc=driver_options("redfish", address=self.bmc.url, system_id=SYSTEM), has_port=False)
        image = self.cluster.dir / self.cluster.write("image.raw", "\0" * 4096)
        # With the deploy interface `noop`, an undeployment would leave the system running.
        server.order("adopt", "--deploy-interface=direct", f"--image={image}")
        self._boot = self.system.wait_for_guest()

    def roll_out(self) -> None:
        """Changes the BIOS setting by a rollout, which must succeed."""
        step = {"step": "bios.apply_configuration", "args": {"settings": [{"name": SETTING, "value": WANTED}]}}
        self.cluster.cli("runbook", "create", RUNBOOK, "--steps", json.dumps([step | {"priority": 10}]))
        self.cluster.cli("rollout", "apply", NODE, "--name=turbo", f"--runbook={RUNBOOK}", "--wait")
        assert self.system.bios[SETTING] == WANTED, f"the BIOS has {self.system.bios}"
        assert self.cluster.state(NODE) == "active", f"the node is {self.cluster.state(NODE)}"

    def apply(self, *documents: object) -> None:
        manifest = self.cluster.write("manifest.yaml", "\n---\n".join(map(json.dumps, documents)))
        self.cluster.cli("apply", "-f", manifest)

    def start_by_hand(self) -> None:
        with self.system.lock:
            assert not self.system.is_on(), f"the machine is still on, after {self.resets()}"
            self.system.power_on()

    def resets(self) -> list[str]:
        return [it.kind for it in self.system.resets]

    def expect(self, *resets: str, survives: bool) -> None:
        """Checks the fate of the unsynced file, and all resets that the BMC has got."""
        files = self.system.files_of(self._boot)
        assert "synced" in files, "even the synced file is lost"
        fate = "is lost" if survives else "has survived"
        assert ("unsynced" in files) == survives, f"the unsynced file {fate}, after {self.resets()}"
        assert self.resets() == list(resets), f"expected the resets {resets}, found {self.resets()}"
        self.cluster.check_servers()


def test_power_off(server, guest):
    """The control: `node power off` cuts the power, and the file is lost."""
    node = AdoptedNode(server, guest)
    server.order("power off")
    node.start_by_hand()
    node.expect("ForceOff", survives=False)


def test_rollout(server, guest):
    """The file survives the rollout of a BIOS setting, which costs one restart."""
    node = AdoptedNode(server, guest)
    node.roll_out()
    node.expect("GracefulShutdown", "On", survives=True)


def test_rollout_without_power_off(server, guest):
    """It also survives on a machine that may only be restarted."""
    node = AdoptedNode(server, guest, "--disable-power-off=true")
    node.roll_out()
    node.expect("GracefulRestart", survives=True)


def test_ignored_button(server, guest):
    """A system that ignores the button is forced off after `shutdown_seconds`, and the rollout goes on."""
    node = AdoptedNode(server, guest, f"--driver-info=shutdown_seconds={SHORT_SHUTDOWN_SECONDS}", obeys_button=False)
    node.roll_out()
    node.expect("GracefulShutdown", "ForceOff", "On", survives=False)
    asked, forced, _ = node.system.resets
    waited = forced.at - asked.at
    # The conductor may start its clock just before it sends the request.
    assert -1 <= waited - SHORT_SHUTDOWN_SECONDS < FORCE_MARGIN_SECONDS, f"the power was cut after {waited:.1f} s"


def test_apply_power_off(server, guest):
    """The file survives `power: off` in a manifest."""
    node = AdoptedNode(server, guest)
    node.apply({"kind": "Node", "metadata": {"name": NODE}, "spec": {"driver": "redfish"}, "power": "off"})
    node.start_by_hand()
    node.expect("GracefulShutdown", survives=True)


def test_apply_offline(server, guest):
    """The file survives `online: false` in a BareMetalHost."""
    node = AdoptedNode(server, guest)
    login = {"username": LOGIN, "password": LOGIN}
    secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "bmc"}, "stringData": login}
    bmc = {"address": f"redfish-virtualmedia+{node.bmc.url}{SYSTEM}", "credentialsName": "bmc"}
    host = {"apiVersion": "metal3.io/v1alpha1", "kind": "BareMetalHost", "metadata": {"name": NODE}}
    node.apply(secret, host | {"spec": {"bmc": bmc, "online": False}})
    node.start_by_hand()
    node.expect("GracefulShutdown", survives=True)


def test_undeploy(server, guest):
    """The file survives an undeployment without cleaning."""
    node = AdoptedNode(server, guest)
    server.order("undeploy")
    node.start_by_hand()
    node.expect("GracefulShutdown", survives=True)
