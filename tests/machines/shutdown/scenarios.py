"""Stops an adopted system that has a file only in its page cache. The next boot reports whether the file is there."""

import argparse
import json
import tempfile
from collections.abc import Callable
from functools import wraps
from pathlib import Path

from tests.testbed.checks import check, run_checks
from tests.testbed.cluster import Cluster
from tests.testbed.processes import run
from tests.testbed.redfish import SYSTEM
from tests.testbed.vm.lab import Lab
from tests.testbed.vm.ramdisks import BUILD_SECONDS, PACKAGES

from .server import SETTING, WANTED, BiosBmc, Server

NODE = "vm"
RUNBOOK = "CUSTOM_TURBO"
LOGIN = "test"
# The BMC shows no boot progress, so a rollout waits this long for the system.
BOOT_SECONDS = 10
SHORT_SHUTDOWN_SECONDS = 10
# Far below the default of `shutdown_seconds`, with room for a busy host.
FORCE_MARGIN_SECONDS = 45


class Site:
    """A cluster with one adopted node, whose system has just written its files."""

    def __init__(self, lab: Lab, guest: Path, *options: str, obeys_button: bool) -> None:
        """`options` are for `node create`."""
        self.cluster = cluster = lab.enter_context(Cluster(directory=lab.dir / "cluster"))
        self.server = Server(lab, guest, obeys_button=obeys_button)
        self.bmc = BiosBmc(lab, self.server)
        self.server.power_on()
        # On a busy host, the conductor must not lose its lease.
        cluster.start_all(api={"conductor_lease_milliseconds": 10_000})
        info = {"address": self.bmc.url, "system_id": SYSTEM, "username": LOGIN, "password": LOGIN}
        options += tuple(f"--driver-info=redfish_{key}={value}" for key, value in info.items())
        options += (f"--driver-info=boot_seconds={BOOT_SECONDS}", f"--trait={RUNBOOK}", "--automated-clean=false")
        cluster.cli("node", "create", f"--name={NODE}", "--driver=redfish", *options)
        self.order("manage")
        image = cluster.dir / cluster.write("image.raw", "\0" * 4096)
        # With the deploy interface `noop`, an undeployment would leave the system running.
        self.order("adopt", "--deploy-interface=direct", f"--image={image}")
        self._boot = self.server.wait_for_guest()

    def order(self, verb: str, *options: str) -> None:
        self.cluster.cli("node", *verb.split(), NODE, *options, "--wait")

    def roll_out(self) -> None:
        """Changes the BIOS setting by a rollout, which must succeed."""
        step = {"step": "bios.apply_configuration", "args": {"settings": [{"name": SETTING, "value": WANTED}]}}
        self.cluster.cli("runbook", "create", RUNBOOK, "--steps", json.dumps([step | {"priority": 10}]))
        self.cluster.cli("rollout", "apply", NODE, "--name=turbo", f"--runbook={RUNBOOK}", "--wait")
        check(self.server.bios[SETTING] == WANTED, f"the BIOS has {self.server.bios}")
        check(self.cluster.state(NODE) == "active", f"the node is {self.cluster.state(NODE)}")

    def apply(self, *documents: object) -> None:
        manifest = self.cluster.write("manifest.yaml", "\n---\n".join(map(json.dumps, documents)))
        self.cluster.cli("apply", "-f", manifest)

    def start_by_hand(self) -> None:
        with self.server.lock:
            check(not self.server.is_on(), f"the machine is still on, after {self.resets()}")
            self.server.power_on()

    def resets(self) -> list[str]:
        return [it.kind for it in self.server.resets]

    def expect(self, *resets: str, survives: bool) -> None:
        """Checks the fate of the unsynced file, and all resets that the BMC has got."""
        files = self.server.files_of(self._boot)
        check("synced" in files, "even the synced file is lost")
        fate = "is lost" if survives else "has survived"
        check(("unsynced" in files) == survives, f"the unsynced file {fate}, after {self.resets()}")
        check(self.resets() == list(resets), f"expected the resets {resets}, found {self.resets()}")


Body = Callable[[Site], None]
# It gets the directory of the guest's kernel and initramfs.
Scenario = Callable[[Path], None]
SCENARIOS: dict[str, Scenario] = {}


def scenario(*options: str, obeys_button: bool = True) -> Callable[[Body], None]:
    def register(body: Body) -> None:
        @wraps(body)
        def with_site(guest: Path) -> None:
            with Lab() as lab:
                site = Site(lab, guest, *options, obeys_button=obeys_button)
                body(site)
                site.cluster.check_servers()

        SCENARIOS[body.__name__.replace("_", "-")] = with_site

    return register


@scenario()
def power_off(site: Site) -> None:
    """The control: `node power off` cuts the power, and the file is lost."""
    site.order("power off")
    site.start_by_hand()
    site.expect("ForceOff", survives=False)


@scenario()
def rollout(site: Site) -> None:
    """The file survives the rollout of a BIOS setting, which costs one restart."""
    site.roll_out()
    site.expect("GracefulShutdown", "On", survives=True)


@scenario("--disable-power-off=true")
def rollout_without_power_off(site: Site) -> None:
    """It also survives on a machine that may only be restarted."""
    site.roll_out()
    site.expect("GracefulRestart", survives=True)


@scenario(f"--driver-info=shutdown_seconds={SHORT_SHUTDOWN_SECONDS}", obeys_button=False)
def ignored_button(site: Site) -> None:
    """A system that ignores the button is forced off after `shutdown_seconds`, and the rollout goes on."""
    site.roll_out()
    site.expect("GracefulShutdown", "ForceOff", "On", survives=False)
    asked, forced, _ = site.server.resets
    waited = forced.at - asked.at
    # The conductor may start its clock just before it sends the request.
    check(-1 <= waited - SHORT_SHUTDOWN_SECONDS < FORCE_MARGIN_SECONDS, f"the power was cut after {waited:.1f} s")


@scenario()
def apply_power_off(site: Site) -> None:
    """The file survives `power: off` in a manifest."""
    site.apply({"kind": "Node", "metadata": {"name": NODE}, "spec": {"driver": "redfish"}, "power": "off"})
    site.start_by_hand()
    site.expect("GracefulShutdown", survives=True)


@scenario()
def apply_offline(site: Site) -> None:
    """The file survives `online: false` in a BareMetalHost."""
    login = {"username": LOGIN, "password": LOGIN}
    secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "bmc"}, "stringData": login}
    bmc = {"address": f"redfish-virtualmedia+{site.bmc.url}{SYSTEM}", "credentialsName": "bmc"}
    host = {"apiVersion": "metal3.io/v1alpha1", "kind": "BareMetalHost", "metadata": {"name": NODE}}
    site.apply(secret, host | {"spec": {"bmc": bmc, "online": False}})
    site.start_by_hand()
    site.expect("GracefulShutdown", survives=True)


@scenario()
def undeploy(site: Site) -> None:
    """The file survives an undeployment without cleaning."""
    site.order("undeploy")
    site.start_by_hand()
    site.expect("GracefulShutdown", survives=True)


def main() -> None:
    parser = argparse.ArgumentParser(
        prog="tests/machines/shutdown/run",
        description=__doc__,
        epilog="scenarios:\n" + "\n".join(f"  {name}: {it.__doc__}" for name, it in SCENARIOS.items()),
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("scenarios", nargs="*", metavar="SCENARIO", help="default: all")
    parser.add_argument("--cache", type=Path, default=PACKAGES, metavar="DIR")
    arguments = parser.parse_args()
    if unknown := set(arguments.scenarios) - set(SCENARIOS):
        parser.error(f"unknown scenarios: {', '.join(unknown)}")

    with tempfile.TemporaryDirectory(prefix="bessemer-shutdown-") as guest:
        run(Path(__file__).with_name("build-guest"), arguments.cache.resolve(), guest, seconds=BUILD_SECONDS)
        run_checks([SCENARIOS[name] for name in arguments.scenarios or SCENARIOS], Path(guest))


if __name__ == "__main__":
    main()
