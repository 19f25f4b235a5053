"""The state of one run: two machines, their nodes, and the orders in progress."""

import time
from collections import Counter
from collections.abc import Collection
from dataclasses import replace
from itertools import count

from tests.testbed.checks import TIMEOUT, check

from . import enrollment, oracle, outcomes
from .address import Address
from .equipment import Equipment
from .machine import Machine, Running
from .oracle import Deployment, Node, Order, Rule, Violation
from .origin import Origin
from .records import Preview, Prompt, Records
from .session import Reply, Session, Status
from .steps import Step
from .switch import Switch

NAMES = "a", "b"
POLL_SECONDS = 0.04
# An order that need not succeed may wait for ever, and is aborted after this time.
PATIENCE_SECONDS = 6
# The agent needs longer to overwrite whole disks.
ERASURE_SECONDS = 150
# The conductor retries a switch's errors for 30 s.
SWITCH_ERROR_SECONDS = 15
# A move may begin shortly after its node has come to rest.
MOVE_SECONDS = 20

Tally = Counter[tuple[str, str]]


class World:
    def __init__(self, session: Session, equipment: Equipment, actions: Collection[str], tally: Tally) -> None:
        self.session, self.equipment, self.actions, self.tally = session, equipment, actions, tally
        self.cluster = cluster = session.cluster
        self.origin = Origin(cluster)
        self.machines = {name: Machine(cluster, name, equipment) for name in NAMES}
        self.addresses = {name: Address(cluster, self.machines[name]) for name in NAMES}
        self.switch = Switch(cluster, self.machines)
        self.records = Records()
        self.backup: Records | None = None
        self.preview: Preview | None = None
        self.prompt: Prompt | None = None
        self.orders: list[Order] = []
        # The id and build of each image that was prepared by name, oldest first.
        self.images: list[tuple[str, int]] = []
        self.numbers = count(1)
        self.position = 0
        # The position of the first step after `equip`.
        self.first_position = 1
        cluster.write("password", "rescue password\n")
        for name in NAMES:
            self._enroll(name)

    def create_spare(self, name: str) -> bool:
        """Creates a second node for a machine, and returns whether the cluster has accepted it."""
        machine = self.machines[name]
        address = next(each for each in self.addresses.values() if each.system is machine)
        # Only its address identifies a sled as a duplicate, because it has no GUID.
        if self.equipment.bmc != "sled":
            address = Address(self.cluster, machine)
        options = enrollment.options(address, self.origin, f"52:54:00:00:f{name}:00")
        return self.session.command("node", "create", f"--name=spare-{name}", *options).is_accepted

    def node(self, step: Step) -> Node:
        return self.records.nodes[step["node"] or NAMES[0]]

    def machine(self, node: Node) -> Machine:
        """Returns the machine with the node's board, or else the one at its BMC address."""
        owned = (machine for machine in self.machines.values() if machine.board == node.board)
        return next(owned, self.addresses[node.address].system)

    def is_reachable(self, node: Node) -> bool:
        machine = self.addresses[node.address].system
        return machine.board == node.board and not machine.is_anonymous

    def orders_of(self, node: Node) -> list[Order]:
        return [order for order in self.orders if order.node is node]

    def is_erasing(self, node: Node) -> bool:
        """Whether the node's order has begun to overwrite whole disks."""
        return any(disk.is_filled() for disk in self.machine(node).disks.values())

    def judge(self, rule: Rule = Rule.ORDERED) -> None:
        self.cluster.check_servers()
        for machine in self.machines.values():
            with machine.lock:
                exposures, machine.exposures = machine.exposures, []
            oracle.check_changes(machine, self.records.nodes.values(), self.orders, rule)
            misdirected = [order for order in self.orders if self.addresses[order.node.address].system is machine]
            oracle.check_starts(machine, self.orders, misdirected, rule)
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
        node.data = outcomes.data_during(order, self.machine(node))
        node.is_revertible = False
        node.is_allocated &= order.verb != "undeploy"
        if order.may_erase:
            node.unadopted = None
        if order.verb in ("deploy", "rebuild", "adopt"):
            node.users = (node.users if node.deployment else frozenset()) | {node.lessee}
        if order.verb in ("deploy", "rebuild") and order.writes:
            # Until it succeeds, a later rebuild may inherit from this request or from the last.
            order.replaces = node.deployment
            last = node.deployment or Deployment()
            node.deployment = Deployment(
                None, last.roots if order.hint is None else None, last.drives | order.writes.drives, is_unfinished=True
            )
        elif order.verb == "undeploy" and node.deployment:
            order.replaces = node.deployment
            node.deployment = Deployment(drives=node.deployment.drives | {""}, is_unfinished=True)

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
        status = self.session.status(node.name)
        if status.is_busy or not node.vlans or self.machines[node.name].is_port_forgotten:
            return status
        move = self.session.move(node.name)
        is_moving = bool(move.target and not move.error)
        return replace(status, is_busy=is_moving, is_moving=is_moving)

    def wait_for_moves(self, node: Node) -> None:
        # Work from a backup stays pending until the hold is released.
        if node.vlans and not (node.is_held and node.has_held_work):
            self.cluster.wait_until(lambda: not self.status(node).is_busy, f"node {node.name} to rest")

    def check_port(self, node: Node) -> None:
        """Waits until the port of a node at rest is where it belongs."""
        machine = self.machines[node.name]
        if not machine.port or node.is_held or not self.is_reachable(node):
            return
        node.may_be_stranded = node.may_be_stranded and bool(self.session.move(node.name).error)
        if node.may_be_stranded:
            return
        state, deadline = self.session.status(node.name).state, time.monotonic() + MOVE_SECONDS
        while (vlans := oracle.resting_vlans(machine, node, state)) and machine.port.vlans != vlans:
            self.judge()
            if time.monotonic() > deadline:
                detail = f"{node.name} is on {machine.port}, not {sorted(vlans)}; {self.session.move(node.name)}"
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
            self.session.trace(f"  node {node.name} is {status.state}. {status.error}")
            for disk in self.machine(node).disks.values():
                disk.compact()
            self.machine(node).proceed()
            self.end_switch_stall(node)
            for order in orders:
                self.orders.remove(order)
                has_succeeded = outcomes.conclude(order, status, self.machine(node), self.origin, self.numbers)
                self.tally[order.verb, "succeeded" if has_succeeded else "failed"] += 1
            outcomes.check_operations(self.session, orders)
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
            patience = ERASURE_SECONDS if self.is_erasing(order.node) else PATIENCE_SECONDS
            if elapsed > patience and not order.must_succeed and not is_aborted and not status.is_moving:
                is_aborted = True
                self.session.command("node", "abort", order.node.name)
            self.cluster.check_servers()
            time.sleep(POLL_SECONDS)
        return status

    def _enroll(self, name: str) -> None:
        machine = self.machines[name]
        node = self.records.nodes[name] = Node(name, name, machine.board, machine.disks["data"].serial)
        if self.equipment.spare and self.equipment.bmc != "sled":
            check(self.create_spare(name), f"the duplicate of {name} was refused")
        options = enrollment.options(self.addresses[name], self.origin, machine.board.mac)
        self.cluster.cli("node", "create", f"--name={name}", *options, enrollment.protection(node.protected_disk))
        self.cluster.cli("node", "manage", name, "--wait")
        if self.equipment.has_python_agent:
            # ironic-python-agent reports its disks only in an inspection.
            self.cluster.cli("node", "inspect", name, "--wait")
            self.begin(Order("inspect", node, must_succeed=True))
            self.settle(node)
