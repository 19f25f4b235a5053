"""The state of one run: two machines, their nodes, and the orders in progress."""

import json
import time
from collections import Counter
from collections.abc import Collection
from dataclasses import dataclass, field, replace
from itertools import count

from testbed.checks import TIMEOUT
from testbed.redfish import Bmc

from . import oracle
from .machine import Machine, Running
from .oracle import Deployment, Node, Order, Rule, Violation
from .origin import Origin
from .services import Reply, Services, Status
from .steps import Step
from .switch import Switch
from .verbs import VERBS

NAMES = "a", "b"
POLL_SECONDS = 0.04
# An order that need not succeed may wait for ever, and is aborted after this time.
PATIENCE_SECONDS = 6
# The conductor retries a switch's errors for 30 s.
SWITCH_ERROR_SECONDS = 15
# A move may begin shortly after its node has come to rest.
MOVE_SECONDS = 20

Tally = Counter[tuple[str, str]]


@dataclass(frozen=True)
class Request:
    """The options of a deployment, with the meaning that they had when they were given."""

    cli_options: tuple[str, ...] = ()
    image: str = ""
    builds: frozenset[int] | None = None
    hint: dict[str, str] | None = None
    drive: str | None = None


@dataclass
class Rollout:
    name: str
    verb: str
    request: Request
    # The nodes whose turn is to come, as they were when the rollout was created.
    waiting: dict[str, Node]


@dataclass(frozen=True)
class Preview:
    step: Step
    request: Request
    node: Node
    facts: str
    position: int


@dataclass
class Records:
    """The part of the model that a backup holds."""

    nodes: dict[str, Node] = field(default_factory=dict)
    rollout: Rollout | None = None


class World:
    def __init__(self, services: Services, actions: Collection[str], tally: Tally) -> None:
        self.services, self.actions, self.tally = services, actions, tally
        self.origin = Origin(services)
        self.machines = {name: Machine(services, name) for name in NAMES}
        self.addresses = {name: Bmc(services, self.machines[name]) for name in NAMES}
        self.switch = Switch(services, self.machines)
        self.records = Records()
        self.backup: Records | None = None
        self.preview: Preview | None = None
        self.orders: list[Order] = []
        # The id and build of each image that was prepared by name, oldest first.
        self.images: list[tuple[str, int]] = []
        self.numbers = count(1)
        self.position = 0
        services.write("password", "rescue password\n")
        for name in NAMES:
            self._enroll(name)

    def node(self, step: Step) -> Node:
        return self.records.nodes[step["node"] or NAMES[0]]

    def machine(self, node: Node) -> Machine:
        """Returns the machine with the node's board, or else the one at its BMC address."""
        owned = (machine for machine in self.machines.values() if machine.board == node.board)
        return next(owned, self.addresses[node.address].system)

    def is_reachable(self, node: Node) -> bool:
        return self.addresses[node.address].system.board == node.board

    def orders_of(self, node: Node) -> list[Order]:
        return [order for order in self.orders if order.node is node]

    def judge(self, rule: Rule = Rule.ORDERED) -> None:
        self.services.check_servers()
        for machine in self.machines.values():
            with machine.lock:
                exposures, machine.exposures = machine.exposures, []
            oracle.check_changes(machine, self.records.nodes.values(), self.orders, rule)
            oracle.check_isolation(machine, exposures, self.orders)

    def record(self, action: str, reply: Reply, must_succeed: bool) -> bool:
        """Counts a request that has no pending work, and returns whether it was accepted."""
        self.tally[action, "succeeded" if reply.is_accepted else "refused"] += 1
        if not reply.is_accepted:
            self.judge(Rule.PROTECTED)
            if must_succeed:
                raise Violation(Rule.SUCCEEDS, f"{action} was refused", reply.text)
        return reply.is_accepted

    def begin(self, order: Order) -> None:
        """Registers an order that the cluster has accepted."""
        node = order.node
        for other in self.orders_of(node):
            other.is_superseded, other.must_succeed = True, False
            self.end_switch_stall(node, is_late=True)
        self.orders.append(order)
        node.is_revertible = False
        if order.verb in ("deploy", "rebuild", "adopt"):
            node.users = (node.users if node.deployment else frozenset()) | {node.lessee}
        if order.verb in ("deploy", "rebuild") and order.writes:
            # Until it succeeds, a later rebuild may inherit from this request or from the last.
            order.replaces = node.deployment
            last = node.deployment or Deployment()
            node.deployment = Deployment(
                None, last.roots if order.hint is None else None, last.drives | order.writes.drives
            )
        elif order.verb == "undeploy" and node.deployment:
            node.deployment = replace(Deployment(), drives=node.deployment.drives | {""})

    def proceed(self) -> None:
        """Ends all stalls, and waits for all orders."""
        self.origin.proceed()
        for machine in self.machines.values():
            machine.proceed()
        for node in self.records.nodes.values():
            self.end_switch_stall(node)
        for node in self.records.nodes.values():
            self.settle(node)

    def end_switch_stall(self, node: Node, is_late: bool = False) -> None:
        stall = self.switch.stalled(node.name)
        if stall and stall.since and stall.fault == "error" and time.monotonic() > stall.since + SWITCH_ERROR_SECONDS:
            node.may_be_stranded = True
            for order in self.orders_of(node):
                order.must_succeed = False
        self.switch.proceed(node.name, is_late)

    def status(self, node: Node) -> Status:
        """Returns the node's status, in which a move outside a plan also counts as busy."""
        status = self.services.status(node.name)
        if status.is_busy or not node.vlans or self.machines[node.name].is_port_forgotten:
            return status
        move = self.services.move(node.name)
        is_moving = bool(move.target and not move.error)
        return replace(status, is_busy=is_moving, is_moving=is_moving)

    def wait_for_moves(self, node: Node) -> None:
        # Work from a backup stays pending until the hold is released.
        if node.vlans and not (node.is_held and node.has_held_work):
            self.services.wait_until(lambda: not self.status(node).is_busy, f"node {node.name} to rest")

    def check_port(self, node: Node) -> None:
        """Waits until the port of a node at rest is where it belongs."""
        machine = self.machines[node.name]
        if not machine.port or node.is_held or not self.is_reachable(node):
            return
        node.may_be_stranded = node.may_be_stranded and bool(self.services.move(node.name).error)
        if node.may_be_stranded:
            return
        state, deadline = self.services.status(node.name).state, time.monotonic() + MOVE_SECONDS
        while (vlans := oracle.resting_vlans(machine, node, state)) and machine.port.vlans != vlans:
            self.judge()
            if time.monotonic() > deadline:
                detail = f"{node.name} is on {machine.port}, not {sorted(vlans)}; {self.services.move(node.name)}"
                raise Violation(Rule.CONNECTED, f"wrong VLAN in `{state}`", detail)
            time.sleep(POLL_SECONDS)
        self.judge()
        if vlans == node.vlans or (vlans and not node.deployment):
            machine.tenant_vlans &= vlans

    def settle(self, node: Node) -> None:
        """Waits until the node's orders have stalled or ended, and judges them."""
        orders = self.orders_of(node)
        status = self._wait(orders[-1]) if orders else None
        self.judge()
        if status:
            self.services.trace(f"  node {node.name} is {status.state}. {status.error}")
            self.machine(node).proceed()
            self.end_switch_stall(node)
            for order in orders:
                self.orders.remove(order)
                self._conclude(order, status)
            self.check_port(node)

    def _wait(self, order: Order) -> Status | None:
        start, is_aborted = time.monotonic(), False
        while (status := self.status(order.node)).is_busy:
            is_stalled = self.machine(order.node).running == Running.STALLED and self.machine(order.node).stalls
            is_stalled |= self.switch.stalled(order.node.name) is not None
            if order.verb != "abort" and (is_stalled or (order.follows_origin and self.origin.has_stalled_request)):
                return None
            elapsed = time.monotonic() - start
            if elapsed > TIMEOUT:
                raise Violation(Rule.SUCCEEDS, f"{order.verb} does not end", str(status))
            if elapsed > PATIENCE_SECONDS and not order.must_succeed and not is_aborted and not status.is_moving:
                is_aborted = True
                self.services.command("node", "abort", order.node.name)
            self.services.check_servers()
            time.sleep(POLL_SECONDS)
        return status

    def _conclude(self, order: Order, status: Status) -> None:
        node, machine, goal = order.node, self.machine(order.node), VERBS[order.verb].goal
        has_succeeded = status.state == goal if goal else True
        # A power request keeps an earlier error, so a valid one is judged by the machine alone.
        if order.verb == "stage" or (order.verb.startswith("power") and not order.must_succeed):
            has_succeeded &= not status.error
        has_succeeded &= not order.is_superseded
        self.tally[order.verb, "succeeded" if has_succeeded else "failed"] += 1
        if machine.running != Running.SYSTEM:
            machine.is_in_use = False
        if order.written:
            node.earlier = None
        if has_succeeded:
            self._check_success(order, machine)
        elif order.must_succeed:
            raise Violation(Rule.SUCCEEDS, f"{order.verb} failed", f"{status.state}: {status.error}")
        else:
            if order.verb == "rebuild" and not order.written:
                node.earlier = node.earlier or order.replaces
                lacks_image = order.follows_origin and (self.origin.is_missing or self.origin.has_stalled_request)
                is_intact = machine.running == Running.SYSTEM and not node.is_uncertain
                node.is_revertible = lacks_image and is_intact and status.state == "deploy failed"
            if order.verb in ("deploy", "rebuild") and not order.is_superseded:
                # The next attempt may write the same bytes.
                for disk in machine.disks.values():
                    if disk.serial in order.written:
                        disk.write_user_data()
            node.is_uncertain, node.is_described = True, False

    def _check_success(self, order: Order, machine: Machine) -> None:
        node, verb = order.node, order.verb
        if verb in ("deploy", "rebuild", "undeploy", "adopt"):
            node.occupant, node.earlier = next(self.numbers), None
            node.deployment = Deployment() if verb == "adopt" else None
        if verb in ("deploy", "rebuild") and node.vlans and not node.needs_vlan:
            node.served = node.project
        if verb in ("deploy", "rebuild") and order.writes:
            node.deployment, node.is_uncertain = oracle.check_deployment(machine, order, order.writes), False
        if not order.must_succeed:
            return
        machine.is_port_forgotten &= not verb.startswith("power")
        if order.may_erase:
            oracle.check_erased(machine, node)
        elif verb in ("adopt", "unrescue", "service") and not node.is_uncertain:
            oracle.check_running(machine, Rule.DEPLOYED, set(Running) - {Running.AGENT})
        elif verb == "power-off":
            oracle.check_running(machine, Rule.SUCCEEDS, {Running.OFF})
        elif verb in ("power-on", "power-reboot", "rescue"):
            oracle.check_running(machine, Rule.SUCCEEDS, set(Running) - {Running.OFF})
            machine.is_in_use = True

    def _enroll(self, name: str) -> None:
        machine = self.machines[name]
        node = self.records.nodes[name] = Node(name, name, machine.board, machine.disks["data"].serial)
        bmc = {"address": self.addresses[name].url, "username": "admin", "password": "password"}
        options = [f"--driver-info=redfish_{key}={value}" for key, value in bmc.items()]
        options += [f"--property=skip_block_devices={json.dumps([{'serial': node.protected_disk}])}"]
        options += ["--property=disk_wait_seconds=1", "--resource-class=model", f"--port={machine.board.mac}"]
        self.services.cli("node", "create", f"--name={name}", "--driver=redfish", "--inspect-interface=agent", *options)
        self.services.cli("node", "manage", name, "--wait")
