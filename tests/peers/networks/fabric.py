"""A cluster, a switch and the service that configures it, with the operations that the tests share."""

import hashlib
import json
import time
from collections.abc import Callable, Collection
from contextlib import suppress
from pathlib import Path
from typing import Any

from tests.cluster.model.disks import image
from tests.cluster.model.machine import Running
from tests.cluster.model.server import serve
from tests.testbed.checks import Failure, check
from tests.testbed.cluster import NO_FAST_TRACK, Cluster
from tests.testbed.redfish import Bmc
from tests.testbed.web import Response

from .backend import Backend
from .machine import BUILDS, WiredMachine
from .switch import CHASSIS_ID, CONDUCTORS, NETWORKS, PARKED, Network, Switch
from .watch import Watch

# Exit codes of `bessemer`.
FAILED, REFUSED = 1, 2
LEASE_MILLISECONDS = 8000
# Each poll starts an unoptimised `bessemer`, which takes processor time from the other tests.
POLL_SECONDS = 0.5


class Fabric:
    def __init__(self, cluster: Cluster, backend: type[Backend]) -> None:
        self._started = time.monotonic()
        self.cluster = cluster
        self.switch = Switch(cluster)
        self.watch = Watch(cluster)
        self.machines: list[WiredMachine] = []
        self._origin = serve(cluster, lambda _method, path, _body: Response(200, image(BUILDS[Path(path).stem])))
        cluster.write("rescue-password", "rescue password\n")
        self.backend = backend(cluster, self.switch)
        self._launch(self.backend)

    def _launch(self, backend: Backend) -> None:
        """Starts the service and the cluster, and configures the site as the manual does."""
        backend.launch()
        ramdisk = self._write_ramdisk()
        self.cluster.start("api", {}, conductor_lease_milliseconds=LEASE_MILLISECONDS, **backend.api_settings())
        self.cluster.start("image-cache")
        for conductor in self.cluster.conductors:
            http = {"listen": self.cluster.address(f"{conductor}/http"), "ramdisk_dir": str(ramdisk), "insecure": True}
            # `test_fast_track` enables it for its node.
            self.cluster.start(conductor, {}, http=http, **NO_FAST_TRACK, **backend.conductor_settings())
        backend.wait()
        self.cluster.cli("cluster", "settings", *backend.prepare())

    def say(self, text: str) -> None:
        print(f"{time.monotonic() - self._started:6.1f} s  {text}", flush=True)

    def enroll(self, name: str, *options: str, wired_to: Network = PARKED, has_link: bool = True) -> WiredMachine:
        """Returns a new machine, whose node is `manageable` and has the back end's network interface."""
        machine = WiredMachine(self.cluster, self.switch, name, wired_to)
        self.machines.append(machine)
        self.watch.add(machine)
        bmc = {"address": Bmc(self.cluster, machine).url, "username": "admin", "password": "password"}
        fields = [f"--driver-info=redfish_{key}={value}" for key, value in bmc.items()]
        fields += ["--inspect-interface=agent", "--property=disk_wait_seconds=1", f"--port={machine.board.mac}"]
        self.cluster.cli("node", "create", f"--name={name}", "--driver=redfish", *fields)
        self.cluster.cli("node", "set", name, f"--network-interface={self.backend.name}")
        if options:
            self.cluster.cli("node", "set", name, *options)
        if has_link:
            self.set_link(machine.board.mac, machine.switch_port)
        self.order("manage", machine)
        return machine

    def available(self, name: str) -> WiredMachine:
        """Returns a new machine that is available without having been cleaned, which saves two moves."""
        machine = self.enroll(name, "--automated-clean=false")
        self.order("provide", machine)
        self.cluster.cli("node", "set", name, "--automated-clean=true")
        return machine

    def deployed(self, name: str, network: Network) -> WiredMachine:
        machine = self.available(name)
        self.lease(machine, network)
        self.order("deploy", machine, *self.image_options(network.zone))
        self.expect_tenant(machine, network)
        return machine

    def set_link(self, address: str, port: str) -> None:
        link = [f"--local-link-connection=switch_id={CHASSIS_ID}", f"--local-link-connection=port_id={port}"]
        self.cluster.cli("port", "set", address, *link)

    def lease(self, machine: WiredMachine, network: Network) -> None:
        """Gives the node to the network's tenant, and connects it to that network."""
        self.cluster.cli("node", "set", machine.name, f"--lessee={network.zone}")
        self.cluster.cli(*self.backend.connection(machine, network))

    def image_source(self, tenant: str) -> tuple[str, str]:
        return f"{self._origin}/{tenant}.raw", hashlib.sha256(image(BUILDS[tenant])).hexdigest()

    def image_options(self, tenant: str) -> list[str]:
        url, checksum = self.image_source(tenant)
        return [f"--image={url}", f"--checksum={checksum}"]

    def attempt(self, verb: str, machine: WiredMachine, *options: str) -> tuple[int, str]:
        """Gives an order and waits for it. Returns the exit code and the output."""
        self.say(f"{verb} {machine.name}")
        result = self.cluster.run(
            "bessemer", "node", *verb.split(), machine.name, *options, "--wait", env=self.cluster.client_env
        )
        self.check_leaks()
        return result.returncode, result.stdout + result.stderr

    def order(self, verb: str, machine: WiredMachine, *options: str, status: int = 0) -> str:
        code, text = self.attempt(verb, machine, *options)
        check(code == status, f"{verb} {machine.name} exited with {code}, not {status}:\n{text[-3000:]}")
        return text

    def begin(self, verb: str, machine: WiredMachine, *options: str) -> None:
        self.say(f"begin to {verb} {machine.name}")
        self.cluster.cli("node", verb, machine.name, *options)

    def finish(self, machine: WiredMachine, state: str) -> None:
        """Waits until the node is at rest, which must be in `state`."""

        def is_at_rest() -> bool:
            time.sleep(POLL_SECONDS)
            current = self.cluster.state(machine.name)
            return not current.endswith("ing") and "wait" not in current

        self.cluster.wait_until(is_at_rest, f"node {machine.name} to become {state}")
        status = self.status(machine)
        check(status["provision_state"] == state, f"not {state}: {json.dumps(status)}")

    def wait_for_network(self, machine: WiredMachine, condition: Callable[[Any], object], what: str) -> None:
        def holds() -> object:
            time.sleep(POLL_SECONDS)
            return condition(self.network(machine))

        self.cluster.wait_until(holds, what)

    def wait_for_move(self, machine: WiredMachine, *networks: Network) -> None:
        """Waits for a move that no command waits for: one that follows a failure, or an edit of a deployed node."""
        vlans = {network.vlan for network in networks}
        self.wait_for_network(machine, lambda _: vlans <= self.switch.vlans(machine.switch_port), f"VLANs {vlans}")
        self.wait_for_network(machine, lambda status: not status.get("moving_to"), "the move to finish")

    def node_id(self, machine: WiredMachine) -> str:
        return str(self.cluster.json("node", "show", machine.name)["metadata"]["id"])

    def status(self, machine: WiredMachine) -> Any:
        return self.cluster.json("node", "show", machine.name)["status"]

    def network(self, machine: WiredMachine) -> Any:
        return self.status(machine).get("network") or {}

    def halt_backend(self) -> None:
        """Stops the service and its workers, whatever its exit status."""
        self.cluster.check_servers()
        with suppress(Failure):
            self.cluster.stop(self.backend.name)

    def expect_reach(self, machine: WiredMachine, *expected: Network | WiredMachine) -> None:
        """Checks that exactly these gateways and machines answer the machine's pings."""
        hosts = {network.gateway: network.name for network in NETWORKS} | {CONDUCTORS: "the conductors"}
        hosts |= {other.address: f"machine {other.name}" for other in self.machines if other is not machine}
        wanted = {each.gateway if isinstance(each, Network) else each.address for each in expected}
        # The positive control comes first, so that a link that is not up yet cannot pass for isolation.
        reached = machine.ping(wanted, seconds=15) | machine.ping(hosts.keys() - wanted, seconds=1)
        names, wanted_names = (sorted(hosts[address] for address in each) for each in (reached, wanted))
        self.say(f"machine {machine.name} reaches {names}")
        check(reached == wanted, f"machine {machine.name} reaches {names}, and must reach {wanted_names}")

    def expect_tenant(self, machine: WiredMachine, network: Network, *others: WiredMachine) -> None:
        """Checks that the tenant's system runs, and reaches only its network and the given machines."""
        check(machine.running == Running.SYSTEM, f"machine {machine.name} runs {machine.running.value}")
        check(machine.tenant() == network.zone, f"machine {machine.name} holds the image of {machine.tenant()}")
        self.expect_reach(machine, network, *others)
        self.expect_probes(machine, [network])
        self.expect_settled(machine, "tenant")

    def expect_probes(self, machine: WiredMachine, networks: Collection[Network]) -> None:
        """Checks that the machine's probes, tagged or not, now arrive on exactly these networks."""
        # Let the probes that are under way arrive.
        time.sleep(0.3)
        self.watch.forget(machine)
        self.cluster.wait_until(
            lambda: self.watch.visited(machine) >= set(networks), f"the probes of machine {machine.name}"
        )
        time.sleep(0.3)
        self.expect_visited(machine, networks)

    def expect_visited(self, machine: WiredMachine, networks: Collection[Network]) -> None:
        visited, wanted = (sorted(each.name for each in group) for group in (self.watch.visited(machine), networks))
        check(visited == wanted, f"machine {machine.name} was heard on {visited}, and must be heard on {wanted}")

    def expect_parked(self, machine: WiredMachine) -> None:
        """Checks that the machine is off, and its port on the idle VLAN."""
        self.expect_off(machine)
        vlans = self.switch.vlans(machine.switch_port)
        check(vlans == {PARKED.vlan}, f"{machine.switch_port} is not idle, but carries {sorted(vlans)}")
        self.expect_settled(machine, "idle")

    def expect_off(self, machine: WiredMachine) -> None:
        check(machine.running == Running.OFF, f"machine {machine.name} is not off, but runs {machine.running.value}")

    def expect_settled(self, machine: WiredMachine, name: str) -> None:
        network = self.network(machine)
        is_settled = network.get("network") == name and not network.get("moving_to") and not network.get("error")
        check(is_settled, f"node {machine.name} does not report the {name} network: {network}")
        self.check_leaks()

    def check_leaks(self) -> None:
        if leaks := self.watch.take_leaks():
            raise Failure("\n".join(leaks))

    def conclude(self) -> None:
        self.check_leaks()
        self.cluster.check_servers()
        leftovers = self.backend.leftovers()
        check(not leftovers, f"ports remain on service networks: {leftovers}")

    def _write_ramdisk(self) -> Path:
        ramdisk = self.cluster.dir / "ramdisk"
        ramdisk.mkdir()
        for name in "vmlinuz", "initramfs.zst", "cmdline":
            (ramdisk / name).write_text("unused")
        # The conductor replaces this placeholder with a machine's settings and boot token.
        placeholder = b"# bessemer: the network of this machine".ljust(8192, b"\n")
        (ramdisk / "bessemer-ramdisk.iso").write_bytes(bytes(1 << 16) + placeholder)
        return ramdisk
