"""Gives orders for one node, by the CLI (gRPC) or by Ironic's REST API."""

from dataclasses import replace

from . import power_sync
from .disks import user_data
from .oracle import (
    Deployment,
    Node,
    Order,
    Rule,
    Violation,
    added_disks,
    choose_root,
    expect_roots,
    harmless_roots,
    is_stopped_by_hold,
    old_system,
    serials,
    unprotected,
)
from .records import Preview, Request
from .session import Reply
from .steps import Step
from .switch import STALLS
from .verbs import UNPROVIDED_STATES, VERBS, next_verb
from .world import World

IMAGE_NAME = "golden"
WRITING_VERBS = "deploy", "rebuild", "stage"


def give(world: World, step: Step) -> None:
    """Brings the node into a state that allows the verb, unless `blind` is set, and orders it."""
    node = world.node(step)
    if not world.origin.gate.is_set() and step.action in (*WRITING_VERBS, "adopt"):
        world.proceed()
    if not step["blind"] and step.action != "abort" and not reach(world, node, VERBS[step.action].sources):
        return
    if step["stall"] == "origin" and not world.orders:
        # Only a build that the cache lacks is downloaded.
        step = Step(step.action, step.options | {"image": "url"})
        world.origin.publish()
        world.origin.gate.clear()
    request = build_request(world, step)
    order = expect(world, step.action, node, request)
    if step.action == "deploy" and step["via"] == "rest" and node.earlier:
        order = _as_retry(world, order, request)
    if step["stall"] == "boot":
        world.machine(node).stalls = True
    elif step["stall"] in STALLS and not world.orders_of(node):
        world.switch.stall(node.name, step["stall"], step["fault"])
    _submit(world, step, request, order)


def reach(world: World, node: Node, states: tuple[str, ...]) -> bool:
    """Tries to bring the node to rest in one of the states, by orders that are judged as usual."""
    if world.orders_of(node):
        world.proceed()
    if node.is_held and "release" in world.actions:
        release(world, Step("release"))
    power_sync.settle(world)
    tried = set()
    while states and not node.is_held and (state := world.session.status(node.name).state) not in states:
        if (verb := next_verb(state, states[0])) in tried:
            return False
        tried.add(verb)
        if node.is_protected:
            node.is_protected = not world.session.command("node", "set", node.name, "--protected=false").is_accepted
        give(world, Step(verb, {"node": node.name, "blind": "yes", "drive": "new"}))
    return not node.is_held


def return_to_earlier(world: World, node: Node) -> None:
    """Judges an accepted `abort` of a failed rebuild or undeployment. An untouched system must keep running."""
    world.begin(Order("abort", node, must_succeed=False, may_cut_power=not node.is_revertible))
    world.settle(node)
    # A restore cancels rebuilds whose end the model has not seen.
    if not node.earlier and not world.backup:
        raise Violation(Rule.DEPLOYED, "an overwritten deployment is active again", f"node {node.name}")
    node.deployment, node.earlier = node.earlier or node.deployment, None


def release(world: World, step: Step) -> None:
    nodes = world.records.nodes.values()
    if any(node.is_held for node in nodes):
        options = ["--keep-available"] if step["keep"] else []
        world.record("release", world.session.command("cluster", "release", "--all", *options), True)
        for node in nodes:
            node.is_held = False


def prepare(world: World, _step: Step) -> None:
    if not world.origin.gate.is_set():
        world.proceed()
    url, checksum = world.origin.source()
    reply = world.session.command("image", "prepare", url, f"--checksum={checksum}", f"--name={IMAGE_NAME}")
    if world.record("prepare", reply, not world.origin.is_missing):
        world.images.append((reply.json()["resolved"]["id"], world.origin.build))


def preview(world: World, step: Step) -> None:
    step = Step(step["verb"] or "rebuild", step.options)
    node = world.node(step)
    world.proceed()
    if reach(world, node, VERBS[step.action].sources):
        request = build_request(world, step)
        is_valid = expect(world, step.action, node, request).must_succeed
        reply = _by_cli(world, step, replace(request, cli_options=(*request.cli_options, "--dry-run")))
        if world.record("preview", reply, is_valid):
            world.preview = Preview(step, request, replace(node), reply.json()[0]["preview"]["facts"], world.position)


def confirm(world: World, _step: Step) -> None:
    """Gives the previewed order, on the condition that the preview's facts still hold."""
    seen, world.preview = world.preview, None
    if not seen:
        return
    world.proceed()
    node, request = world.node(seen.step), seen.request
    if request.builds is None and request.image == "url":
        return
    order = expect(world, seen.step.action, node, request)
    order.is_void |= (node.occupant, node.board) != (seen.node.occupant, seen.node.board)
    order.must_succeed &= world.position == seen.position + 1
    # ironic-python-agent cannot be held to an erasure.
    order.must_succeed &= not (world.equipment.has_python_agent and (order.may_erase or order.may_wipe))
    request = replace(request, cli_options=(*request.cli_options, f"--expect={seen.facts}"))
    world.tally["confirm", "succeeded" if _submit(world, seen.step, request, order) else "refused"] += 1


def build_request(world: World, step: Step) -> Request:
    """Turns the step's `image`, `root` and `drive` into options."""
    if step.action not in (*WRITING_VERBS, "adopt"):
        return Request()
    is_rebuild, is_rest = step.action == "rebuild", step["via"] == "rest"
    image = step["image"] or ("" if is_rebuild else "url")
    if is_rest and (image or step["root"]):
        image = "url"
    if image in ("id", "name") and not world.images:
        prepare(world, step)
    options, builds, source = [], None, None
    if image in ("id", "name") and world.images:
        image_id, build = world.images[0 if image == "id" else -1]
        options, builds = [f"--image={image_id if image == 'id' else IMAGE_NAME}"], frozenset([build])
    elif image:
        # By REST, an unchanged URL would ask for the same bytes again.
        source = world.origin.source(f"v{next(world.numbers)}" if is_rest else "latest")
        image, options = "url", [f"--image={source.url}", f"--checksum={source.checksum}"]
        builds = None if world.origin.is_missing else frozenset([world.origin.build])

    machine = world.machine(world.node(step))
    hint: dict[str, str] | None = None if is_rebuild else {}
    if step["root"] in machine.disks:
        hint = {"serial": machine.disks[step["root"]].serial}
    elif step["root"] == "sdb" and not is_rebuild:
        hint = {"name": str(machine.slot(1))}
    options += [f"--root-device={key}={value}" for key, value in (hint or {}).items()]

    drive = None if is_rebuild else ""
    if step["drive"]:
        drive = f"drive-{next(world.numbers)}"
        options.append(f"--user-data={world.cluster.write(drive, user_data(drive))}")
    if step["reset"]:
        options.append(f"--reset={step['reset']}")
        hint, drive = ({}, drive) if step["reset"] == "root-disk" else (hint, "")
    return Request(tuple(options), image, builds, hint, drive, source)


def expect(world: World, name: str, node: Node, request: Request, state: str = "") -> Order:
    """Returns what an order would permit and promise if it were given now, or else in `state`."""
    verb, machine, state = VERBS[name], world.machine(node), state or world.session.status(node.name).state
    # `power on` needs no identity from the BMC.
    is_valid = (
        world.addresses[node.address].system.board == node.board if name == "power-on" else world.is_reachable(node)
    )
    is_valid &= not world.orders_of(node) and not node.is_held
    is_valid &= not (name in ("rescue", "stage") and world.equipment.has_python_agent)
    is_valid &= state in verb.sources if verb.sources else name != "abort"
    cuts_power = verb.cuts_power or (
        name == "abort" and state in ("service failed", "deploy failed") and not node.is_revertible
    )
    order = Order(name, node, is_valid, cuts_power, verb.erases, follows_origin=request.image == "url")
    order.source = request.source
    order.is_void = bool(verb.sources) and is_stopped_by_hold(name, node, machine)
    order.may_probe = order.is_void and name in WRITING_VERBS and not node.has_held_work and not machine.is_on()
    order.is_void |= node.is_protected and name in ("rebuild", "undeploy")
    # Only a rebuild replaces the system that a failed rebuild has left.
    order.is_void |= node.is_revertible and name == "deploy"
    if name in ("deploy", "rebuild", "adopt"):
        # An earlier lessee's system may be rebuilt on its own VLANs.
        order.is_void |= name != "adopt" and node.served not in (None, node.project) and not node.earlier_users
    if name in ("deploy", "rebuild", "adopt", "rescue", "unrescue"):
        # These end on the tenant's VLANs, which are refused if they last served another project.
        order.must_succeed &= not node.needs_vlan
    if name in WRITING_VERBS:
        # A rebuild with an image inherits from the last intact deployment, not from a failed one.
        intact = node.earlier if request.image and name == "rebuild" else None
        last = intact if intact and not intact.is_unfinished else node.deployment or Deployment()
        builds = request.builds if request.image else last.builds
        roots = expect_roots(machine, node, name, request.hint, last.roots)
        drives = last.drives if request.drive is None else frozenset([request.drive])
        source = request.source if request.image else last.source
        order.writes, order.hint = Deployment(builds, roots, drives, source), request.hint
        order.harmless = harmless_roots(machine, node)
        order.must_succeed &= bool(builds and roots and roots <= serials(machine) - {node.protected_disk})
        # For ironic-python-agent, a hint may be checked against the last inventory.
        order.must_succeed &= not (request.hint and machine.has_changed_disks and world.equipment.has_python_agent)
    order.present = frozenset(serials(machine))
    _expect_erasure(world, order, request, state)
    system = node.system_disk
    keeps_disk = name == "rebuild" and request.hint is None and system and system.serial in serials(machine)
    if (order.writes and not keeps_disk) or verb.erases:
        order.must_succeed &= node.protected_disk in serials(machine)
    order.must_succeed &= not order.is_void and not (order.follows_origin and world.origin.is_missing)
    if name in ("deploy", "rebuild"):
        _expect_other_disks(world, order)
    return order


def _expect_erasure(world: World, order: Order, request: Request, state: str) -> None:
    """Applies the rules for another tenant's data."""
    node, data, machine = order.node, order.node.data, world.machine(order.node)
    deploys = order.verb in ("deploy", "rebuild")
    is_free = deploys and (state == "available" or (state == "deploy failed" and data.is_erasure_due))
    order.guards_tenant = is_free or order.verb in ("provide", "undeploy")
    if order.guards_tenant:
        order.may_wipe = data.may_erase_for(order.tenant)
        order.must_wipe = data.must_erase_for(order.tenant, order.writes.builds if order.writes else None)
    elif deploys and state == "deploy failed" and not node.earlier:
        order.may_wipe = data.may_erase_for(order.tenant)
    if is_free and order.may_wipe and order.writes and order.writes.roots is not None:
        # The erasure also removes a staged image, which then no longer determines the root disk.
        roots = choose_root(machine, node, request.hint or {})
        order.writes = replace(order.writes, roots=roots if order.must_wipe else roots | order.writes.roots)
    if deploys and state != "available" and request.drive is not None:
        # Without the earlier config drive, the system would be the present tenant's.
        foreign = order.tenant.foreign(data.system)
        order.is_void |= bool(foreign) and foreign == data.system and not is_free
        order.must_succeed &= not foreign


def _expect_other_disks(world: World, order: Order) -> None:
    """Applies the rules for the disks that a deployment does not write."""
    node, machine = order.node, world.machine(order.node)
    old = order.old_system = old_system(machine, node)
    # `apply` cleans such a node first.
    if world.session.status(node.name).state in UNPROVIDED_STATES or world.equipment.has_python_agent:
        return
    kept = [disk for disk in unprotected(machine, node) if not (order.must_wipe and order.wipes(disk))]
    roots = (order.writes and order.writes.roots) or frozenset()
    replaced = roots | {old.serial} if old and old.is_on_record else roots
    order.must_succeed &= not any(disk.config_drive() for disk in kept if disk.serial not in replaced)
    if node.lessee and any(disk in kept for disk in added_disks(machine, node)):
        order.meets_added_disk = order.must_succeed and order.is_stopped_by_added_disk(machine)
        order.must_succeed = False


def _as_retry(world: World, deploy: Order, request: Request) -> Order:
    """After a failed rebuild that left the system intact, the REST target `active` is a rebuild."""
    node = deploy.node
    if world.session.status(node.name).state != "deploy failed":
        return deploy
    order = expect(world, "rebuild", node, replace(request, hint=request.hint or None))
    assert order.writes and deploy.writes
    drives = deploy.writes.drives if request.drive else node.failed_drives
    roots = order.writes.roots
    if not node.is_revertible:
        # The cluster may not know that the system is intact, and then deploys as usual.
        order.must_succeed = False
        order.is_void &= deploy.is_void
        drives |= deploy.writes.drives
        roots = None if roots is None else roots | (deploy.writes.roots or frozenset())
    order.writes = replace(order.writes, drives=drives, roots=roots)
    return order


def _submit(world: World, step: Step, request: Request, order: Order) -> bool:
    send = _by_rest if step["via"] == "rest" else _by_cli
    reply = send(world, step, request)
    if step.action in ("deploy", "rebuild", "adopt", "undeploy"):
        is_described = order.node.is_described or bool(request.image)
        order.node.is_described = is_described and reply.is_accepted and send is _by_rest
    if reply.is_accepted:
        world.begin(order)
        world.settle(order.node)
    else:
        world.record(step.action, reply, order.must_succeed)
        if not world.orders_of(order.node):
            world.machine(order.node).proceed()
            world.end_switch_stall(order.node)
    return reply.is_accepted


def _by_cli(world: World, step: Step, request: Request) -> Reply:
    options = VERBS[step.action].cli_options + request.cli_options
    return world.session.command("node", *step.action.split("-"), world.node(step).name, *options)


def _by_rest(world: World, step: Step, request: Request) -> Reply:
    node, verb = world.node(step), VERBS[step.action]
    path, body = f"/v1/nodes/{node.name}", {"target": verb.rest_target, **verb.rest_fields}
    if step.action in ("deploy", "rebuild", "adopt"):
        changes: dict[str, object] = {} if step.action == "rebuild" and node.is_described else {"": {}}
        if request.source:
            changes["/image_source"], changes["/image_checksum"] = request.source
        if request.hint:
            changes["/root_device"] = request.hint
        patch = [{"op": "add", "path": f"/instance_info{key}", "value": value} for key, value in changes.items()]
        if patch and not (reply := world.session.request("PATCH", path, patch)).is_accepted:
            return reply
    if request.drive:
        body["configdrive"] = {"user_data": user_data(request.drive)}
    kind = "power" if step.action.startswith("power") else "provision"
    return world.session.request("PUT", f"{path}/states/{kind}", body)
