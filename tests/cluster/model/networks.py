"""Puts nodes under the switch service, gives tenants their VLANs, and lets a move fail."""

from dataclasses import replace

from .oracle import Node, Rule, Violation
from .ports import FIRST_TENANT_VLAN, IDLE_VLAN, PROVISIONING_VLAN, RESCUING_VLAN, Port
from .steps import Step
from .switch import SWITCH_ID
from .world import World


def isolate(world: World, step: Step) -> None:
    """Gives one node or both the network interface `ironic-networking`. Only a first step does so."""
    if world.position != world.first_position:
        return
    vlans = {"idle": IDLE_VLAN, "provisioning": PROVISIONING_VLAN, "rescuing": RESCUING_VLAN}
    settings = [f"ironic_networking.{name}_network=access/native_vlan={vlan}" for name, vlan in vlans.items()]
    world.cluster.cli("cluster", "settings", f"ironic_networking.url={world.switch.url}", *settings)
    for node in [world.node(step)] if step["node"] else world.records.nodes.values():
        world.machine(node).connect(Port())
        node.owner = f"owner-{node.name}"
        node.data = node.data.with_first_owner(node.owner)
        world.cluster.cli("node", "set", node.name, "--network-interface=ironic-networking", f"--owner={node.owner}")
        link = [f"--local-link-connection={pair}" for pair in (f"switch_id={SWITCH_ID}", f"port_id={node.name}")]
        node.vlans = _new_vlans(world, step)
        world.cluster.cli("port", "set", node.board.mac, *link, _switchport(node.vlans))
    world.tally["isolate", "succeeded"] += 1


def assign_vlan(world: World, step: Step) -> None:
    """Gives the node's project new VLANs. A deployed system moves to them, unless it is an earlier lessee's."""
    node = world.node(step)
    if not node.vlans:
        return
    vlans, machine = _new_vlans(world, step), world.machines[node.name]
    is_at_rest = not world.orders_of(node) and not node.is_held
    reply = world.session.command("port", "set", node.board.mac, _switchport(vlans))
    is_known = is_at_rest and node.deployment is not None and not node.is_uncertain
    if not world.record("assign-vlan", reply, is_known and not node.earlier_users):
        return
    if is_known and node.users == node.earlier_users:
        raise Violation(Rule.ISOLATED, "an earlier lessee's system got the next one's VLANs", reply.text)
    node.vlans, node.served, node.needs_vlan = vlans, None, False
    if node.deployment:
        machine.tenant_vlans |= vlans
    if is_at_rest:
        world.wait_for_moves(node)
        world.check_port(node)


def outlast(world: World, _step: Step) -> None:
    """Keeps the switch's errors up until the conductor has given up, which takes 30 s for each move."""
    for node in world.records.nodes.values():
        if (stall := world.switch.stalled(node.name)) and stall.fault == "error":
            world.wait_for_moves(node)
            world.tally["outlast", "succeeded"] += 1
    world.proceed()


def forget_port(world: World, node: Node) -> None:
    """Accounts for a restore, and does what the manual's "After a restore" asks of the operator."""
    world.end_switch_stall(node)
    machine = world.machines[node.name]
    if machine.port:
        machine.connect(replace(machine.port, tagged=machine.port.tagged & node.vlans))
        machine.is_port_forgotten, machine.was_port_moved = True, node.was_port_moved
    if node.deployment:
        # By releasing the node, the operator confirms that the backup's tenant has the machine.
        machine.tenant_vlans |= node.vlans


def _new_vlans(world: World, step: Step) -> frozenset[int]:
    """Returns VLANs that nobody has had."""
    return frozenset(FIRST_TENANT_VLAN + next(world.numbers) for _ in range(3 if step["mode"] == "trunk" else 1))


def _switchport(vlans: frozenset[int]) -> str:
    native, *tagged = sorted(vlans)
    if tagged:
        return f"--switchport=trunk/native_vlan={native}/allowed_vlans={','.join(map(str, tagged))}"
    return f"--switchport=access/native_vlan={native}"
