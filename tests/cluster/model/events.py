"""Changes of the world, of which the cluster is not told."""

import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace

from . import power_sync
from .disks import GIB, MIB
from .machine import Machine, Running
from .oracle import expect_roots, harmless_roots
from .ports import SERVICE_VLANS
from .session import IDLE_SECONDS
from .steps import Step
from .world import World


def swap_bmcs(world: World, _step: Step) -> None:
    first, second = world.addresses.values()
    first.swap(second)
    for order in world.orders:
        order.must_succeed = False
    for node in world.records.nodes.values():
        node.is_uncertain = True


def replace_board(world: World, step: Step) -> None:
    with _repair(world, step) as machine:
        machine.install_board()


def replace_disk(world: World, step: Step) -> None:
    with _repair(world, step) as machine:
        role = step["disk"] or "small"
        machine.install_disk(role, machine.disks[role].size)
        if step["by"] == "blank":
            machine.disks[role].clear()


def add_disk(world: World, step: Step) -> None:
    """Adds a disk that becomes the default root disk."""
    with _repair(world, step) as machine:
        machine.install_disk(f"extra{len(machine.disks)}", 5 * GIB - len(machine.disks) * MIB)


def reorder_disks(world: World, step: Step) -> None:
    with _repair(world, step) as machine:
        first = next(iter(machine.disks))
        machine.disks[first] = machine.disks.pop(first)


def press_button(world: World, step: Step) -> None:
    node = world.node(step)
    machine = world.machine(node)
    is_forced, was_on = power_sync.is_forced(world, node), machine.is_on()
    with machine.lock:
        if machine.running == Running.OFF:
            # The manual's limit: the cluster cannot prevent this during a move or under fast track.
            is_moving = bool(world.orders_of(node)) or node.may_be_stranded
            machine.is_unguarded = is_moving or bool(machine.port and machine.port.native in SERVICE_VLANS)
            # A machine without an occupant may still be powered off by its idle limit.
            machine.may_be_stopped = node.deployment is None or (world.equipment.forces_power and not node.is_held)
            machine.start()
        else:
            machine.stop_by_hand()
            machine.may_be_restarted &= not node.is_held
    node.is_uncertain = True
    for order in world.orders:
        order.must_succeed &= world.machine(order.node) is not machine
    if is_forced:
        power_sync.check_forced(world, node, was_on)


def hide_identity(world: World, step: Step) -> None:
    """Resets a BMC, which then reports no UUID and no serial number until the machine starts."""
    machine = world.machine(world.node(step))
    machine.is_anonymous = True
    for order in world.orders:
        order.must_succeed &= world.machine(order.node) is not machine


def show_identity(world: World, step: Step) -> None:
    world.machine(world.node(step)).is_anonymous = False


def equip(world: World, _step: Step) -> None:
    """Only a first step has an effect, which the run has applied before it started the cluster."""
    if world.position == 1:
        world.first_position = 2


def publish(world: World, _step: Step) -> None:
    world.origin.publish()
    for order in world.orders:
        if order.follows_origin and order.writes and order.writes.builds:
            order.writes = replace(order.writes, builds=order.writes.builds | {world.origin.build})
            order.must_succeed = False


def withdraw(world: World, _step: Step) -> None:
    world.origin.is_missing = True
    for order in world.orders:
        order.must_succeed &= not order.follows_origin


def wait(world: World, _step: Step) -> None:
    time.sleep(IDLE_SECONDS + 1)
    for node in world.records.nodes.values():
        if not world.orders_of(node):
            world.wait_for_moves(node)
            world.check_port(node)


def kill(world: World, step: Step) -> None:
    victims = [step["process"]] if step["process"] else world.cluster.conductors
    for service in victims:
        world.cluster.crash(service)
    moving = [node for node in world.records.nodes.values() if world.switch.stalled(node.name)]
    for node in moving:
        world.end_switch_stall(node, is_late=True)
    for service in victims:
        world.cluster.start_again(service, world.cluster.programs)
    for node in moving:
        world.settle(node)


def proceed(world: World, _step: Step) -> None:
    world.proceed()


@contextmanager
def _repair(world: World, step: Step) -> Iterator[Machine]:
    """Opens a machine. An agent does not survive that; a system or a stalled boot starts again."""
    machine = world.machine(world.node(step))
    orders = [order for order in world.orders if world.machine(order.node) is machine]
    with machine.lock:
        if machine.running == Running.AGENT:
            machine.stop_by_hand()
        world.judge()
        yield machine
    machine.has_changed_disks |= "disk" in step.action
    for order in orders:
        order.must_succeed = False
        order.harmless |= harmless_roots(machine, order.node)
        if order.writes and order.writes.roots is not None:
            roots = expect_roots(machine, order.node, order.verb, order.hint, order.writes.roots) or frozenset()
            order.writes = replace(order.writes, roots=order.writes.roots | roots)
