"""Gives orders to a second node for a machine. None of them may have an effect."""

from . import power_sync
from .orders import reach
from .steps import Step
from .world import World

VERBS = ["", "provide", "inspect", "deploy", "power-on", "power-off", "power-reboot"]


def duplicate(world: World, step: Step) -> None:
    """Manages the duplicate, and orders `verb`. The duplicate stays, so power sync polls it too."""
    node = world.node(step)
    machine = world.machines[node.name]
    if not reach(world, node, ()) or machine.board != node.board:
        return
    # The first identity that a BMC reports is taken on trust.
    machine.is_anonymous = False
    power_sync.settle(world)
    spare = f"spare-{node.name}"
    is_sled = world.equipment.bmc == "sled"
    if not world.session.command("node", "show", spare).is_accepted and not world.create_spare(node.name):
        world.tally["duplicate", "refused"] += 1
        return
    url, checksum = world.origin.source(f"build-{world.origin.last_build}")
    # A duplicate by address alone may switch the power of a machine without a system.
    may_switch = is_sled and step["verb"].startswith("power") and not (node.deployment or node.unadopted)
    verbs = ["manage", *(["provide"] if step["verb"] == "deploy" else []), "" if may_switch else step["verb"]]
    for verb in filter(None, verbs):
        options = [f"--image={url}", f"--checksum={checksum}"] if verb == "deploy" else []
        world.session.command("node", *verb.split("-"), spare, *options)

        def is_at_rest() -> bool:
            world.judge()
            return not world.session.status(spare).is_busy

        world.cluster.wait_until(is_at_rest, f"{spare} to rest")
    if is_sled:
        # The duplicate has the node's address, which a later step may give to the other node.
        world.session.command("node", "delete", spare)
    world.tally["duplicate", "succeeded"] += 1
