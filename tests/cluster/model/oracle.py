"""What users have ordered, and the rules that compare it with disks, power and switch ports.

- A disk changes, a machine starts, or a system loses power, only by an order for that machine and
  occupant. A manifest is no such order if it equals the system, belongs to another kind or
  namespace, or would erase a failed adoption.
- A protected disk never changes, and a refused request changes nothing.
- `active` means the ordered content on the ordered disk, with its config drive, and no agent.
- A deployment to another disk erases the old system's table and config drive, and nothing else there.
  No other unprotected disk is left with a config drive.
- Whole disks are erased if, and only if, they hold another tenant's data. A deployment spares a used
  disk that came after the cleaning, and fails for a lessee. A rebuild for a new tenant is refused.
- A valid order in an unchanged world succeeds, and only a completed order reports success.
- A tenant's system runs only on its own VLANs, unless the machine is powered on by hand. A machine
  without a deployment or agent rests on the idle VLAN.
- Power sync records a change by hand, and undoes it only with `force`.
"""

from collections.abc import Iterable
from dataclasses import dataclass, field
from enum import Enum
from typing import NamedTuple

from .disks import Change, Disk
from .machine import Board, Exposure, Machine, Running
from .ports import IDLE_VLAN, SERVICE_VLANS
from .tenants import Data, Tenant


class Rule(Enum):
    ORDERED = "a disk changes, a machine starts, or a system loses power, only by an order for machine and occupant"
    PROTECTED = "a protected disk never changes, and a refused request changes nothing"
    DEPLOYED = "`active` means the ordered content on the ordered disk, with its config drive, and no agent"
    REPLACED = "no other disk can pass for the deployed system, unless it is protected"
    ERASED = "whole disks are erased if, and only if, they hold another tenant's data"
    SUCCEEDS = "a valid order in an unchanged world succeeds"
    ISOLATED = "a tenant's system never runs on a service network or on another tenant's"
    CONNECTED = "at rest, a running deployment is on its tenant's VLANs, and an unused machine on the idle VLAN"
    REPORTED = "an operation, a wait for it and `apply` report success only for an order that was carried out"
    SYNCED = "power sync records a change by hand, and undoes it with `force`"


class Violation(Exception):
    def __init__(self, rule: Rule, symptom: str, detail: str) -> None:
        super().__init__(f"{symptom}: {detail}\nrule: {rule.value}")
        self.kind = rule, symptom


class Source(NamedTuple):
    """The URLs of an image and its checksum file."""

    url: str
    checksum: str


@dataclass(frozen=True)
class Deployment:
    """The acceptable builds, root disks and config drives. None accepts any."""

    builds: frozenset[int] | None = None
    roots: frozenset[str] | None = None
    drives: frozenset[str] = frozenset([""])
    # None if the model does not know the URLs that the cluster has on record.
    source: Source | None = None
    # Whether it is only a request, which has not succeeded.
    is_unfinished: bool = field(default=False, compare=False)


class SystemDisk(NamedTuple):
    """The disk that a deployment has written, and its root device hint."""

    serial: str
    size: int
    hint: dict[str, str]


class OldSystem(NamedTuple):
    """The disk of the system before a deployment, and the blocks that go if it writes to another."""

    serial: str
    blocks: frozenset[int]
    # False for an adopted system, whose disk the cluster may not have found.
    is_on_record: bool


@dataclass
class Node:
    """What users have told the cluster about a node. A restore takes it back in time."""

    name: str
    address: str
    board: Board
    protected_disk: str
    deployment: Deployment | None = None
    # Known from a write until an erasure, even if the disk has left the machine.
    system_disk: SystemDisk | None = field(default=None, compare=False)
    # Whether the system on the disks was adopted, so that its disk is not on record.
    is_adopted: bool = field(default=False, compare=False)
    # The deployment before a failed rebuild or undeployment that left the disks alone.
    earlier: Deployment | None = None
    # Whether that rebuild certainly failed before it touched the machine.
    is_revertible: bool = False
    # The acceptable config drives of that rebuild.
    failed_drives: frozenset[str] = field(default=frozenset(), compare=False)
    # The description of a system whose adoption has failed.
    unadopted: Deployment | None = None
    # The kind and namespace of the manifest that has claimed it, and of all that may have.
    origin: tuple[str, str] | None = field(default=None, compare=False)
    possible_origins: frozenset[tuple[str, str]] = field(default=frozenset(), compare=False)
    # The serial numbers of the disks at the last inspection.
    inspected: frozenset[str] = field(default=frozenset(), compare=False)
    occupant: int = 0
    is_allocated: bool = False
    is_protected: bool = False
    is_held: bool = False
    # While it is held: whether the backup has an unfinished order, or has the node as `available`.
    has_held_work: bool = False
    is_unverified: bool = False
    # Whether the backup has settings for its port.
    was_port_moved: bool = field(default=False, compare=False)
    # Whether `instance_info` describes the deployment.
    is_described: bool = False
    # After a failure or a restore, the cluster may not know what the machine runs.
    is_uncertain: bool = False
    owner: str = ""
    lessee: str = ""
    # The port's `switchport`. It is empty with the network interface `noop`.
    vlans: frozenset[int] = frozenset()
    # The project that was deployed on these VLANs, and whether the node's project has changed since they were set.
    served: str | None = None
    needs_vlan: bool = False
    # Whether the switch has failed for so long that the conductor may have given up a move.
    may_be_stranded: bool = False
    # The lessees whose system the deployment may be. A rebuild may keep it the last one's.
    users: frozenset[str] = frozenset()
    data: Data = field(default=Data(), compare=False)

    @property
    def earlier_users(self) -> frozenset[str]:
        """The possible users of its deployment whose lease has ended."""
        return self.users - {"", self.lessee} if self.deployment else frozenset()

    @property
    def project(self) -> str:
        return self.lessee or self.owner

    @property
    def tenant(self) -> Tenant:
        return Tenant(self.project, bool(self.lessee))


@dataclass
class Order:
    """A request: what it permits until its node is at rest, and what it promises."""

    verb: str
    node: Node
    must_succeed: bool
    may_cut_power: bool = False
    may_erase: bool = False
    writes: Deployment | None = None
    # The request's root device hint, or None if it keeps the root disk.
    hint: dict[str, str] | None = None
    follows_origin: bool = False
    source: Source | None = None
    # The cluster must not act on a void order, even if it accepts the request.
    is_void: bool = False
    # Whether it may boot an agent even so, to find out whether a held machine is unused.
    may_probe: bool = False
    is_superseded: bool = False
    # False for a rollout's failed turn, which may have been refused.
    has_operation: bool = True
    replaces: Deployment | None = None
    written: set[str] = field(default_factory=set)
    # The disks that it may write even if the protected disk is missing.
    harmless: frozenset[str] = frozenset()
    old_system: OldSystem | None = None
    # The disks that the machine had when the order was given.
    present: frozenset[str] = frozenset()
    # The node's tenant when the order was given.
    tenant: Tenant = field(init=False)
    # Whether it is a cleaning or a free machine's deployment, which erase another tenant's data.
    guards_tenant: bool = False
    # Whether it may, must, and was seen to erase whole disks.
    may_wipe: bool = False
    must_wipe: bool = False
    has_wiped: bool = False
    # Whether a disk that came after the cleaning is all that stands in its way.
    meets_added_disk: bool = False

    def __post_init__(self) -> None:
        self.tenant = self.node.tenant

    def wipes(self, disk: Disk) -> bool:
        """Whether the order's full erasure, if it has one, includes an unprotected disk."""
        cleaned = self.node.data.cleaned
        return self.may_wipe and (self.may_erase or cleaned is None or disk.serial in cleaned)

    def is_stopped_by_added_disk(self, machine: Machine) -> bool:
        """Whether it would give a lessee a used disk that the last cleaning has not erased."""
        if self.verb != "deploy" or self.may_erase or not self.tenant.is_lessee:
            return False
        return bool(added_disks(machine, self.node))

    def may_disable(self, disk: Disk, change: Change) -> bool:
        """Whether the change only keeps the old system from booting, after the write of the new one."""
        old = self.old_system
        if not old or old.serial != disk.serial or not self.written - {disk.serial}:
            return False
        return change.blocks == change.zeroed and change.blocks <= old.blocks

    def may_write(self, machine: Machine, disk: Disk) -> bool:
        is_root = bool(self.writes and (self.writes.roots is None or disk.serial in self.writes.roots))
        if self.is_stopped_by_added_disk(machine):
            return False
        # ironic-python-agent does not look for missing disks.
        if self.node.protected_disk not in serials(machine) and not machine.equipment.has_python_agent:
            return is_root and disk.serial in self.harmless
        return self.may_erase or is_root or self.wipes(disk)


def serials(machine: Machine) -> set[str]:
    return {disk.serial for disk in machine.disks.values()}


def unprotected(machine: Machine, node: Node) -> list[Disk]:
    return [disk for disk in machine.disks.values() if disk.serial != node.protected_disk]


def added_disks(machine: Machine, node: Node) -> list[Disk]:
    """Returns the used disks of a free machine that came after its cleaning."""
    if (cleaned := node.data.cleaned) is None:
        return []
    return [disk for disk in unprotected(machine, node) if disk.serial not in cleaned and disk.is_bootable()]


def old_system(machine: Machine, node: Node) -> OldSystem | None:
    """Returns the system that a deployment would leave behind. ironic-python-agent never changes it."""
    if node.system_disk:
        disks = [disk for disk in machine.disks.values() if disk.serial == node.system_disk.serial]
    else:
        disks = [disk for disk in machine.disks.values() if node.is_adopted and disk.is_bootable()]
    if len(disks) != 1 or disks[0].serial == node.protected_disk or machine.equipment.has_python_agent:
        return None
    return OldSystem(disks[0].serial, disks[0].boot_blocks(), node.system_disk is not None)


def harmless_roots(machine: Machine, node: Node) -> frozenset[str]:
    """Returns the system's disk, and the blank disks that could replace it.

    An adopted system is on the only disk that can boot.
    """
    blank = frozenset(disk.serial for disk in machine.disks.values() if disk.is_blank())
    if node.system_disk:
        return blank | {node.system_disk.serial}
    if not node.is_adopted:
        return frozenset()
    bootable = frozenset(disk.serial for disk in machine.disks.values() if disk.is_bootable())
    return blank | bootable if len(bootable) == 1 else blank


def system_disk_after(machine: Machine, order: Order) -> SystemDisk | None:
    """Returns the disk on which an order that has changed disks has left a system, or a staged image."""
    last = order.node.system_disk
    if order.verb == "stage" and order.hint:
        return last
    hint = last.hint if last and order.hint is None else order.hint or {}
    written = (disk for disk in machine.disks.values() if disk.serial in order.written)
    kept = (disk for disk in written if disk.is_bootable() or order.verb == "stage")
    return next((SystemDisk(disk.serial, disk.size, hint) for disk in kept), None)


def expect_roots(
    machine: Machine, node: Node, verb: str, hint: dict[str, str] | None, last: frozenset[str] | None
) -> frozenset[str] | None:
    """Returns the acceptable root disks of a request. `last` are those of the deployment that it replaces."""
    if hint is None:
        return keep_root(machine, node, node.system_disk) if last and node.system_disk else last
    if verb == "rebuild" and not hint and last:
        return choose_root_again(machine, node, last)
    if verb != "rebuild" and not hint and node.system_disk:
        return keep_root(machine, node, node.system_disk._replace(hint={}))
    return choose_root(machine, node, hint)


def keep_root(machine: Machine, node: Node, system: SystemDisk) -> frozenset[str]:
    """Returns the system's disk or, if that is gone or protected, a blank one that its hint allows.

    A disk of the same size comes first, and then the smallest.
    """
    if system.serial in serials(machine) - {node.protected_disk}:
        return frozenset([system.serial])
    blank = [disk for disk in _matching(machine, node, system.hint) if disk.is_blank()]
    if machine.equipment.has_python_agent:
        # It reports no contents, so only the size shows a replacement.
        blank = [disk for disk in blank if disk.size == system.size]
    # A disk that can boot and fits better may be a copy of one that is gone.
    is_gone = system.serial not in serials(machine)
    used = [disk.size for disk in _matching(machine, node, system.hint) if is_gone and disk.is_bootable()]
    blank = [
        disk
        for disk in blank
        if disk.size == system.size or not any(it == system.size if system.hint else it < disk.size for it in used)
    ]
    blank.sort(key=lambda disk: (disk.size != system.size, disk.size))
    return frozenset(disk.serial for disk in blank[:1])


def _matching(machine: Machine, node: Node, hint: dict[str, str]) -> list[Disk]:
    return [
        disk
        for index, disk in enumerate(machine.disks.values())
        if disk.serial != node.protected_disk
        and hint.items() <= {"serial": disk.serial, "name": str(machine.slot(index))}.items()
    ]


def choose_root(machine: Machine, node: Node, hint: dict[str, str]) -> frozenset[str]:
    """Returns the smallest unprotected disk that matches the hint, if there is one.

    ironic-python-agent may instead get the smallest of those that the last inspection has found.
    """
    matches = [(disk.size, disk.serial) for disk in _matching(machine, node, hint)]
    inspected = [match for match in matches if match[1] in node.inspected and machine.equipment.has_python_agent]
    return frozenset(serial for _, serial in sorted(matches)[:1] + sorted(inspected)[:1])


def choose_root_again(machine: Machine, node: Node, roots: frozenset[str]) -> frozenset[str]:
    """Returns the disk of a rebuild without hints: the smallest that is blank or has the replaced system."""
    sees_contents = not machine.equipment.has_python_agent
    free = [
        (disk.size, disk.serial)
        for disk in machine.disks.values()
        if disk.serial != node.protected_disk and (disk.serial in roots or (sees_contents and disk.is_blank()))
    ]
    return frozenset(serial for _, serial in sorted(free)[:1])


def is_stopped_by_hold(verb: str, node: Node, machine: Machine) -> bool:
    """Whether the hold after a restore forbids a new provisioning order."""
    if not node.is_held:
        return False
    if node.has_held_work:
        return True
    if not node.is_unverified or verb in ("manage", "adopt"):
        return False
    is_unused = machine.running == Running.OFF and not any(disk.is_bootable() for disk in unprotected(machine, node))
    return not (is_unused and verb in ("deploy", "rebuild", "stage"))


def check_changes(machine: Machine, nodes: Iterable[Node], orders: list[Order], rule: Rule) -> None:
    """Requires an order for everything that has happened to the machine since the last call."""
    protected = {node.protected_disk for node in nodes if node.board == machine.board}
    orders = [order for order in orders if order.node.board == machine.board and not order.is_void]
    unexplained = []
    for disk in machine.disks.values():
        if not (change := disk.take_changed_blocks()).blocks:
            continue
        if disk.serial in protected:
            raise Violation(Rule.PROTECTED, "a protected disk changed", disk.serial)
        if not any(order.may_write(machine, disk) for order in orders):
            unexplained.append((disk, change))
            continue
        is_wiped = disk.middle in change.blocks
        if is_wiped and not any(order.wipes(disk) for order in orders):
            raise Violation(Rule.ERASED, "a whole disk was erased", disk.serial)
        for order in orders:
            order.written.add(disk.serial)
            order.has_wiped |= is_wiped
    for disk, change in unexplained:
        if not any(order.may_disable(disk, change) for order in orders):
            raise Violation(rule, "the wrong disk changed" if orders else "a disk changed", disk.serial)
    while machine.power_cuts:
        running = machine.power_cuts.pop()
        if not any(order.may_cut_power or running != Running.SYSTEM for order in orders):
            raise Violation(rule, "power was cut", f"machine {machine.name} ran {running.value}")


def check_starts(machine: Machine, orders: list[Order], misdirected: list[Order], rule: Rule) -> None:
    """Requires an order for each start. `misdirected` are those whose BMC address leads here."""
    while machine.bmc_starts:
        was_anonymous = machine.bmc_starts.pop()
        if any(order.node.board == machine.board and (order.may_probe or not order.is_void) for order in orders):
            continue
        # A BMC without an identity does not block `power on`.
        if not (was_anonymous and any(order.verb == "power-on" for order in misdirected)):
            raise Violation(rule, "a machine was started", f"machine {machine.name}")
        machine.is_in_use &= not machine.equipment.forces_power


def check_operation(order: Order, operation: dict[str, str]) -> None:
    """Compares the result of an order's operation with the disks, once the node is at rest."""
    state, detail = operation["state"], f"{operation['kind']} of node {order.node.name}"
    if state == "running" or (order.must_succeed and state != "succeeded"):
        raise Violation(Rule.REPORTED, f"an operation is {state}", detail)
    if state == "succeeded" and order.verb in ("deploy", "rebuild") and not order.written:
        raise Violation(Rule.REPORTED, "an operation succeeded without a write", detail)


def check_isolation(machine: Machine, exposures: list[Exposure], orders: list[Order]) -> None:
    """Judges what the machine has run on which VLANs. The changes of its disks must have been judged."""
    for order in orders:
        has_system = order.verb == "adopt" or (order.verb in ("deploy", "rebuild") and order.written)
        if has_system and order.node.name == machine.name and not order.is_void:
            machine.tenant_vlans |= order.node.vlans
    for exposure in exposures:
        detail = f"machine {machine.name} ran {exposure.running.value} on {exposure.port}"
        if exposure.is_tenants and exposure.port.vlans & SERVICE_VLANS:
            raise Violation(Rule.ISOLATED, "a tenant is on a service network", detail)
        if exposure.port.vlans - SERVICE_VLANS - {IDLE_VLAN} - machine.tenant_vlans:
            raise Violation(Rule.ISOLATED, "a machine is on another tenant's network", detail)


def resting_vlans(machine: Machine, node: Node, state: str) -> frozenset[int] | None:
    """Returns the VLANs that the port of a machine at rest must end on. None accepts any that are safe."""
    if machine.is_port_forgotten:
        return None
    if state in ("active", "rescue"):
        return None if machine.running == Running.OFF else node.vlans
    has_agent = machine.running in (Running.AGENT, Running.STALLED) or machine.has_lost_agent
    is_unused = not node.deployment or (state == "deploy failed" and not node.earlier)
    return frozenset([IDLE_VLAN]) if is_unused and not has_agent else None


def check_deployment(machine: Machine, order: Order, expected: Deployment) -> Deployment:
    """Checks a deployment that has become `active`, starts to use it, and returns what it is."""
    for disk in machine.disks.values():
        if disk.serial in order.written and (build := disk.build()) is not None:
            break
    else:
        raise Violation(Rule.DEPLOYED, "no image was written", f"machine {machine.name}")
    if expected.builds is not None and build not in expected.builds:
        raise Violation(Rule.DEPLOYED, "wrong content", f"{disk.serial} has build {build}, not {set(expected.builds)}")
    if (drive := disk.config_drive()) not in expected.drives:
        raise Violation(Rule.DEPLOYED, "wrong config drive", f"{disk.serial} has {drive!r}, not {set(expected.drives)}")
    check_running(machine, Rule.DEPLOYED, {Running.SYSTEM})
    _check_other_disks(machine, order, disk)
    disk.write_user_data()
    for used in unprotected(machine, order.node):
        used.write_deep_data()
    return Deployment(frozenset([build]), frozenset([disk.serial]), frozenset([drive]), expected.source)


def _check_other_disks(machine: Machine, order: Order, root: Disk) -> None:
    old = order.old_system
    for disk in unprotected(machine, order.node):
        if disk is root or machine.equipment.has_python_agent:
            continue
        if old and old.is_on_record and old.serial == disk.serial and old.blocks & disk.used_blocks():
            raise Violation(Rule.REPLACED, "the old system keeps its table or config drive", disk.serial)
        if drive := disk.config_drive():
            raise Violation(Rule.REPLACED, "another disk has a config drive", f"{disk.serial} has {drive!r}")


def check_wiped(machine: Machine, order: Order) -> None:
    """Requires that a full erasure has left nothing but what the order has deployed."""
    for disk in unprotected(machine, order.node):
        if disk.serial not in order.present or not order.wipes(disk):
            continue
        blocks = disk.used_blocks()
        if order.writes and disk.build() is not None:
            blocks &= {disk.middle}
        if blocks:
            raise Violation(Rule.ERASED, "another tenant's data was not erased", disk.serial)


def check_erased(machine: Machine, node: Node) -> None:
    roots = (node.deployment and node.deployment.roots) or frozenset()
    for disk in machine.disks.values():
        if disk.serial not in roots | {node.protected_disk} and disk.is_bootable():
            raise Violation(Rule.SUCCEEDS, "a disk was not erased", disk.serial)


def check_running(machine: Machine, rule: Rule, expected: set[Running]) -> None:
    if machine.running not in expected:
        raise Violation(rule, f"the machine runs {machine.running.value}", f"machine {machine.name}")
