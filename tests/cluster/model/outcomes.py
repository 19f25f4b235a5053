"""Judges an order whose node has come to rest, and updates the node's model."""

from collections.abc import Iterator
from dataclasses import replace

from . import oracle
from .machine import Machine, Running
from .oracle import Deployment, Order, Rule, Violation
from .origin import Origin
from .session import Session, Status
from .tenants import Data, Staged
from .verbs import VERBS


def conclude(order: Order, status: Status, machine: Machine, origin: Origin, numbers: Iterator[int]) -> bool:
    """Returns whether the order has succeeded."""
    node, goal = order.node, VERBS[order.verb].goal
    has_succeeded = status.state == goal if goal else True
    # A power request keeps an earlier error, so a valid one is judged by the machine alone.
    if order.verb == "stage" or (order.verb.startswith("power") and not order.must_succeed):
        has_succeeded &= not status.error
    has_succeeded &= not order.is_superseded
    if machine.running != Running.SYSTEM:
        machine.is_in_use = False
    if order.written:
        node.earlier = None
        node.system_disk, node.is_adopted = oracle.system_disk_after(machine, order), False
    if has_succeeded and order.must_wipe:
        oracle.check_wiped(machine, order)
    node.data = _data_after(order, machine, has_succeeded)
    if has_succeeded:
        _check_success(order, machine, numbers)
    elif order.must_succeed:
        raise Violation(Rule.SUCCEEDS, f"{order.verb} failed", f"{status.state}: {status.error}")
    else:
        if order.verb == "rebuild" and not order.written:
            node.earlier = node.earlier or order.replaces
            node.failed_drives = order.writes.drives if order.writes else frozenset()
            lacks_image = order.follows_origin and (origin.is_missing or origin.has_stalled_request)
            is_intact = machine.running == Running.SYSTEM and not node.is_uncertain
            node.is_revertible = lacks_image and is_intact and status.state == "deploy failed"
        is_before_cleaning = order.verb == "undeploy" and status.state == "error" and not order.written
        if is_before_cleaning and order.replaces and not order.replaces.is_unfinished:
            node.earlier = node.earlier or order.replaces
        if order.verb in ("deploy", "rebuild") and not order.is_superseded:
            # The next attempt may write the same bytes.
            for disk in machine.disks.values():
                if disk.serial in order.written:
                    disk.write_user_data()
        if status.state == "adopt failed" and order.verb == "adopt":
            node.unadopted = Deployment(source=order.source)
        node.is_uncertain, node.is_described = True, False
    return has_succeeded


def data_during(order: Order, machine: Machine) -> Data:
    """Returns the node's record once the cluster has accepted the order."""
    node, data = order.node, order.node.data
    if oracle.added_disks(machine, node):
        data = data.adding(node.owner, is_certain=False)
    if order.verb == "stage":
        data = data.adding(node.owner, is_certain=False)
    if order.verb in ("deploy", "rebuild", "adopt") and not order.is_void:
        # The rebuild of an intact system keeps its tenant.
        is_intact = bool(node.deployment and not node.deployment.is_unfinished)
        if not is_intact:
            system = (data.system if node.deployment else frozenset()) | {node.project}
            data = replace(data.adding(node.project, is_certain=False), system=system)
        data = replace(data, is_erasure_due=order.may_wipe)
    return data


def _data_after(order: Order, machine: Machine, has_succeeded: bool) -> Data:
    node, data = order.node, order.node.data
    has_added_disk = bool(oracle.added_disks(machine, node))
    if has_added_disk:
        is_surveyed = order.meets_added_disk or (has_succeeded and order.verb == "deploy" and not order.may_wipe)
        data = data.adding(node.owner, is_certain=is_surveyed and order.present == oracle.serials(machine))
    if order.may_wipe:
        data = replace(data, possibly_protected=data.possibly_protected | data.possible)
    if order.may_wipe and has_succeeded and (order.must_wipe or order.has_wiped):
        data = replace(data, certainly_protected=data.certainly_protected | data.certain)
        data = replace(data, certain=frozenset(), possible=frozenset(), staged=None)
    elif order.may_wipe and (has_succeeded or order.written or not order.writes):
        data = replace(data, certain=frozenset(), staged=None)
    if order.may_erase or order.written:
        data = replace(data, staged=None)
    if order.may_erase:
        is_reported = has_succeeded and not machine.equipment.has_python_agent
        data = replace(data, cleaned=frozenset(oracle.serials(machine)) if is_reported else None, is_erasure_due=False)
    if order.verb == "stage" and has_succeeded and order.writes:
        data = replace(data, staged=Staged(node.owner, order.writes.builds))
    if order.verb in ("deploy", "rebuild", "adopt"):
        if has_succeeded or order.written:
            cleaned = None if has_succeeded or data.cleaned is None else data.cleaned | order.written
            data = replace(data, cleaned=cleaned, staged=None)
        if has_succeeded:
            data = replace(data, certainly_protected=frozenset(), possibly_protected=frozenset())
            is_certain = len(data.system) == 1
            for tenant in data.system:
                data = data.adding(tenant, is_certain)
            data = replace(data, is_erasure_due=False)
    return data


def _check_success(order: Order, machine: Machine, numbers: Iterator[int]) -> None:
    node, verb = order.node, order.verb
    if verb in ("deploy", "rebuild", "undeploy", "adopt"):
        node.occupant, node.earlier, node.unadopted = next(numbers), None, None
        node.deployment = Deployment(source=order.source) if verb == "adopt" else None
    if verb == "adopt" or (order.may_erase and not order.writes):
        node.system_disk, node.is_adopted = None, verb == "adopt"
    if verb == "inspect":
        node.inspected = frozenset(oracle.serials(machine))
    if verb in ("deploy", "rebuild") and node.vlans and not node.needs_vlan:
        node.served = node.project
    if verb in ("deploy", "rebuild") and order.writes:
        node.deployment, node.is_uncertain = oracle.check_deployment(machine, order, order.writes), False
    if not order.must_succeed:
        return
    machine.is_port_forgotten &= not (verb.startswith("power") and machine.was_port_moved)
    if order.may_erase:
        oracle.check_erased(machine, node)
    elif verb in ("adopt", "unrescue", "service") and not node.is_uncertain:
        oracle.check_running(machine, Rule.DEPLOYED, set(Running) - {Running.AGENT})
    elif verb == "power-off":
        oracle.check_running(machine, Rule.SUCCEEDS, {Running.OFF})
    elif verb in ("power-on", "power-reboot", "rescue"):
        oracle.check_running(machine, Rule.SUCCEEDS, set(Running) - {Running.OFF})
        machine.is_in_use = True


def check_operations(session: Session, orders: list[Order]) -> None:
    """Judges the operation of each order for one node, and the exit code of a wait for it."""
    operations = session.operations(orders[0].node.name)
    for order in reversed(orders):
        if order.verb not in ("deploy", "rebuild", "undeploy", "adopt", "provide") or not order.has_operation:
            continue
        operation = next((each for each in operations if order.verb in each["kind"].split()), None)
        if not operation:
            raise Violation(Rule.REPORTED, "an order has no operation", f"{order.verb} of node {order.node.name}")
        operations.remove(operation)
        oracle.check_operation(order, operation)
        if (
            operation["state"] != "succeeded"
            and session.command("operation", "show", operation["id"], "--wait").is_accepted
        ):
            raise Violation(Rule.REPORTED, "a wait succeeded without its order", str(operation))
