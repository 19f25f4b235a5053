"""Requests that change the cluster's records, and must not touch a machine."""

import json
import shutil
import time
from copy import deepcopy
from dataclasses import replace

from . import networks
from .enrollment import RESOURCE_CLASS
from .machine import Running
from .oracle import Node, added_disks
from .orders import reach, return_to_earlier
from .steps import Step
from .world import World


def protect(world: World, step: Step) -> None:
    node = world.node(step)
    if reach(world, node, ("active",)) and _set(world, step, "--protected=true"):
        node.is_protected = True


def protect_disk(world: World, step: Step) -> None:
    node = world.node(step)
    reach(world, node, ())
    disk = world.machine(node).disks[step["disk"] or "small"]
    entry = {"wwn": disk.wwn} if step["by"] else {"serial": disk.serial}
    if _set(world, step, f"--property=skip_block_devices={json.dumps([entry])}"):
        is_free = not node.deployment and not world.orders_of(node)
        if not node.deployment or node.deployment.is_unfinished:
            node.data = node.data.without_protection(is_certain=is_free and disk.serial != node.protected_disk)
        node.protected_disk = disk.serial


def fast_track(world: World, step: Step) -> None:
    _give_up_idle_agent(world, world.node(step))
    _set(world, step, "--driver-info=fast_track=true")


def lease(world: World, step: Step) -> None:
    """Gives the node to a new project, with a new VLAN unless `vlan` is `keep`."""
    node, number = world.node(step), next(world.numbers)
    before, project = node.project, f"project-{number}"
    if not _set(world, step, f"--{step['field'] or 'lessee'}={project}"):
        return
    node.occupant = number
    _hand_over_data(world, node, project, bool(step["field"]))
    if node.deployment and node.users == {""} and node.served == before and not node.lessee:
        # The owner's system takes its VLANs along to a lessee, and stays its own under a new owner.
        node.served = before if step["field"] else project
        node.users = frozenset([node.served])
    elif node.deployment and node.users == {""} and step["field"] and not node.lessee:
        # It also stays its own if it has failed, or was deployed on other VLANs.
        node.users = frozenset([before])
    node.owner, node.lessee = (project, node.lessee) if step["field"] else (node.owner, project)
    for order in world.orders_of(node) if node.project != before else []:
        # The order continues, but a cleaning that has not started yet is for the new tenant.
        if order.verb in ("provide", "undeploy"):
            order.may_wipe |= node.data.may_erase_for(node.tenant)
        elif added_disks(world.machine(node), node):
            order.must_succeed &= order.verb not in ("deploy", "rebuild")
    if node.vlans and node.project != before:
        node.needs_vlan = True
        for order in world.orders_of(node):
            order.must_succeed &= order.verb not in ("deploy", "rebuild", "rescue", "unrescue")
        if not step["vlan"]:
            networks.assign_vlan(world, step)


def _hand_over_data(world: World, node: Node, heir: str, is_owner: bool) -> None:
    """An unleased node's lessee gets its tenant's system, and a first owner the site's."""
    if is_owner and not node.owner:
        node.data = node.data.with_first_owner(heir)
    if not node.deployment or node.lessee or (is_owner and node.owner) or node.project not in node.data.system:
        return
    is_certain = not node.deployment.is_unfinished and not world.orders_of(node) and len(node.data.system) == 1
    node.data = node.data.handed_over(heir, is_certain)


def allocate(world: World, step: Step) -> None:
    node = world.node(step)
    if reach(world, node, ("available",)):
        options = [f"--resource-class={RESOURCE_CLASS}", f"--candidate-node={node.name}"]
        options += [f"--owner={node.project}"] if node.project else []
        reply = world.session.command("allocation", "create", *options)
        if world.record("allocate", reply, False):
            node.occupant = next(world.numbers)
            node.is_allocated |= bool(reply.json()["status"].get("node_id"))


def swap_addresses(world: World, _step: Step) -> None:
    """Exchanges the nodes' BMC addresses: the remedy after `swap-bmcs`, and otherwise a mistake."""
    first, second = world.records.nodes.values()
    if reach(world, first, ()) and reach(world, second, ()):
        first.address, second.address = second.address, first.address
        for node in first, second:
            _give_up_idle_agent(world, node)
            options = world.addresses[node.address].options()
            world.record("swap-addresses", world.session.command("node", "set", node.name, *options), True)
            node.is_uncertain = True


def accept_machine(world: World, step: Step) -> None:
    node = world.node(step)
    if reach(world, node, ()):
        machine = world.addresses[node.address].system
        if machine.name != node.name and any(each.port for each in world.machines.values()):
            # The node's link would name another machine's switch port, and the model has no LLDP.
            return
        board = machine.board
        is_new = all(other.board != board for other in world.records.nodes.values())
        if is_new and world.equipment.forces_power:
            # Power sync brings the accepted machine into the node's recorded state.
            is_on_record = world.session.power(node.name) == "power on"
            with machine.lock:
                machine.may_be_restarted |= is_on_record and not machine.is_on()
                machine.is_in_use &= is_on_record
        reply = world.session.command("node", "accept-machine", node.name)
        if is_new and not reply.is_accepted:
            # The idle limit's power request may have been pending.
            world.cluster.wait_until(lambda: not world.session.status(node.name).is_busy, "the node to rest")
            reply = world.session.command("node", "accept-machine", node.name)
        if world.record("accept-machine", reply, is_new and not machine.is_anonymous) and is_new:
            if node.vlans or not world.equipment.has_boot_token:
                world.cluster.cli("port", "set", node.board.mac, f"--address={board.mac}")
            node.board = board


def revert(world: World, step: Step) -> None:
    """Returns a node to `active` after a rebuild that left its disks alone."""
    node = world.node(step)
    if not reach(world, node, ()) or world.session.status(node.name).state != "deploy failed":
        return
    if world.record("revert", world.session.command("node", "abort", node.name), node.is_revertible):
        return_to_earlier(world, node)


def backup(world: World, _step: Step) -> None:
    world.record("backup", world.session.command("cluster", "backup", "backup"), True)
    world.backup = deepcopy(world.records)
    for node in world.records.nodes.values():
        saved, state = world.backup.nodes[node.name], world.session.status(node.name).state
        saved.has_held_work = bool(world.orders_of(node)) or (node.is_held and node.has_held_work)
        saved.is_unverified = state == "available" or (node.is_held and node.is_unverified)
        if any(order.may_wipe for order in world.orders_of(node)):
            saved.data = replace(saved.data, certain=frozenset(), staged=None)
        saved.was_port_moved = world.machines[node.name].was_port_moved


def restore(world: World, _step: Step) -> None:
    if not world.backup:
        return
    cluster = world.cluster
    for service in *cluster.conductors, "api":
        cluster.crash(service)
    world.judge()
    world.records, world.orders, world.preview = deepcopy(world.backup), [], None
    for node in world.records.nodes.values():
        node.is_held = node.is_uncertain = True
        node.is_described = node.is_revertible = False
        networks.forget_port(world, node)
    shutil.rmtree(cluster.dir / "api")
    address = cluster.address("api")
    cluster.cli("cluster", "restore", "backup", "--data-dir=api", "--member-id=1", f"--address={address}")
    for service in "api", *cluster.conductors:
        cluster.start_again(service, cluster.programs)
    world.proceed()
    # Gives stale orders the time to act.
    time.sleep(2)
    world.tally["restore", "succeeded"] += 1


def _give_up_idle_agent(world: World, node: Node) -> None:
    """A change of `driver_info` may end an idle agent, even after an explicit power-on."""
    machine = world.machine(node)
    if machine.running == Running.AGENT and not node.deployment:
        machine.is_in_use = False


def _set(world: World, step: Step, option: str) -> bool:
    return world.record(step.action, world.session.command("node", "set", world.node(step).name, option), False)
