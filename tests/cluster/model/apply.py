"""`bessemer apply` for one node: at once, or with a prompt that is answered later."""

from dataclasses import replace

from . import manifests
from .oracle import Node, Order, Rule, Violation
from .orders import expect, reach, return_to_earlier
from .records import Prompt, Request
from .steps import Step
from .terminal import Command
from .verbs import UNPROVIDED_STATES, VERBS
from .world import ERASURE_SECONDS, PATIENCE_SECONDS, World

DEPLOYED_STATES = "active", "deploy failed", "error"


def apply(world: World, step: Step) -> None:
    node = _prepare(world, step)
    request = _build_request(world, step, node)
    order, must_succeed = _expect(world, step, node, request)
    known = _operation_ids(world, node)
    command = Command(world.session, ["apply", "-f", manifests.write(world, step, request)], has_terminal=False)
    _judge(world, step, command, order, must_succeed, known)


def ask(world: World, step: Step) -> None:
    """Applies a new image on a terminal. Nothing may happen before the answer."""
    answer(world, Step("answer", {"reply": "no"}))
    node, step = _prepare(world, step), Step("ask", step.options | {"image": "new"})
    request = _build_request(world, step, node)
    order, must_succeed = _expect(world, step, node, request)
    command = Command(world.session, ["apply", "-f", manifests.write(world, step, request)], has_terminal=True)
    if command.await_question():
        world.prompt = Prompt(step, request, replace(node), command, bool(order and order.may_erase), world.position)
        world.tally["ask", "succeeded"] += 1
    elif world.record("ask", command.reply(), must_succeed):
        raise Violation(Rule.ORDERED, "apply did not ask", f"node {node.name}")


def answer(world: World, step: Step) -> None:
    """Confirms the plan, which holds only for the occupant that the node had at the question."""
    seen, world.prompt = world.prompt, None
    if not seen:
        return
    node = _prepare(world, seen.step)
    order, must_succeed = _expect(world, seen.step, node, seen.request)
    must_succeed &= world.position == seen.position + 1
    # A host's manifest would also restore the old BMC address.
    is_declined = step["reply"] == "no" or (seen.step["kind"] == "host" and node.address != seen.node.address)
    if is_declined or (node.occupant, node.board) != (seen.node.occupant, seen.node.board):
        order, must_succeed = None, False
    elif order:
        order.must_succeed, order.may_erase = must_succeed, order.may_erase and seen.may_erase
    known = _operation_ids(world, node)
    seen.command.answer("n" if is_declined else "y")
    _judge(world, Step("answer", seen.step.options), seen.command, order, must_succeed, known)


def _prepare(world: World, step: Step) -> Node:
    world.proceed()
    reach(world, world.node(step), ())
    return world.node(step)


def _build_request(world: World, step: Step, node: Node) -> Request:
    """By default the manifest names the image of the node's system, if the model knows its URL."""
    if step["image"] == "none":
        return Request()
    drive = f"drive-{next(world.numbers)}" if step["drive"] else None
    system = node.unadopted or (node.earlier if node.is_revertible else node.deployment)
    # New user data alone does not reinstall a host.
    if system and system.source and not step["image"] and (not drive or step["kind"] == "host"):
        if not drive or world.session.status(node.name).state == "active":
            return Request(image="same", drive=drive, source=system.source)
    world.origin.publish_aside()
    source = world.origin.source(f"build-{world.origin.last_build}")
    return Request(image="new", builds=frozenset([world.origin.last_build]), drive=drive, source=source)


def _expect(world: World, step: Step, node: Node, request: Request) -> tuple[Order | None, bool]:
    """Returns the order that the manifest amounts to, if any, and whether `apply` must succeed."""
    state, own = world.session.status(node.name).state, manifests.origin(step)
    if node.origin not in (None, own):
        return None, False
    is_own = node.origin == own or node.possible_origins <= {own}
    is_valid = is_own and world.is_reachable(node) and not node.is_held
    if node.unadopted:
        if request.image != "same":
            return None, is_valid and not request.image
        order = expect(world, "adopt", node, request, "manageable")
    elif request.image == "same":
        if state == "active" or not node.is_revertible:
            return None, is_valid and state == "active"
        order = Order("abort", node, must_succeed=False)
        return order, is_valid
    elif state in UNPROVIDED_STATES and not request.image:
        order = expect(world, "provide", node, request, "manageable")
    elif request.image and state in (*UNPROVIDED_STATES, "available"):
        order = expect(world, "deploy", node, replace(request, hint={}, drive=request.drive or ""), "available")
        order.may_erase = state != "available"
    elif request.image and state in DEPLOYED_STATES:
        order = expect(world, "rebuild", node, request)
    else:
        return None, is_valid and not request.image and state in ("active", "available")
    order.must_succeed &= is_valid
    return order, order.must_succeed


def _judge(
    world: World, step: Step, command: Command, order: Order | None, must_succeed: bool, known: set[str]
) -> None:
    """Waits for `apply`. `known` has the ids of the node's earlier operations."""
    node, own = world.node(step), manifests.origin(step)
    if not must_succeed and not command.has_ended(PATIENCE_SECONDS):
        if not (world.is_erasing(node) and command.has_ended(ERASURE_SECONDS)):
            world.session.command("node", "abort", node.name)
    reply = command.reply()
    started = [each["kind"] for each in world.session.operations(node.name) if each["id"] not in known]
    if order and order.verb != "abort" and any(order.verb in kind for kind in started):
        node.is_described = False
        world.begin(order)
        world.settle(node)
        if reply.is_accepted and world.session.status(node.name).state != VERBS[order.verb].goal:
            raise Violation(Rule.REPORTED, "apply reported a failed order as a success", reply.text)
        node.origin = own
    elif order and "abort" in started:
        return_to_earlier(world, node)
    elif order and reply.is_accepted:
        raise Violation(Rule.REPORTED, f"apply succeeded without the {order.verb}", reply.text)
    world.judge()
    if reply.is_accepted and node.origin not in (None, own):
        raise Violation(Rule.REPORTED, "another kind's or namespace's manifest was accepted", reply.text)
    node.possible_origins |= {own}
    if reply.is_accepted:
        node.origin = own
    world.record(step.action, reply, must_succeed)


def _operation_ids(world: World, node: Node) -> set[str]:
    return {operation["id"] for operation in world.session.operations(node.name)}
