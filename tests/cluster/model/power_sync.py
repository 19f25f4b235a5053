"""Waits for power sync, so that its effects are judged before the next order."""

import time

from .oracle import Node, Rule, Violation
from .world import POLL_SECONDS, World

# A BMC without an identity is asked again for 3 s, once for the poll and once for the request.
SYNC_SECONDS = 30


def is_polled(world: World, node: Node) -> bool:
    """Whether power sync reads the power state of the node's own machine."""
    if not world.equipment.sync or world.orders_of(node) or (node.is_held and node.has_held_work):
        return False
    # Nothing is recorded while the BMC reports no identity.
    return world.is_reachable(node) and world.session.status(node.name).state != "enroll"


def settle(world: World) -> None:
    """Waits until the record of each polled node agrees with its machine."""
    for node in world.records.nodes.values():
        if not is_polled(world, node):
            continue
        machine, deadline = world.machine(node), time.monotonic() + SYNC_SECONDS
        while (power := world.session.power(node.name)) != ("power on" if machine.is_on() else "power off"):
            world.judge()
            if time.monotonic() > deadline:
                raise Violation(
                    Rule.SYNCED, "the record is wrong", f"{node.name}: {power}; runs {machine.running.value}"
                )
            time.sleep(POLL_SECONDS)
        world.judge()


def is_forced(world: World, node: Node) -> bool:
    """Whether power sync must undo a press of the power button."""
    return world.equipment.forces_power and not node.is_held and is_polled(world, node)


def check_forced(world: World, node: Node, is_on: bool) -> None:
    settle(world)
    if (machine := world.machine(node)).is_on() != is_on:
        raise Violation(Rule.SYNCED, "the machine was not switched back", f"{node.name} runs {machine.running.value}")
