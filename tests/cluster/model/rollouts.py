"""Rollouts to both nodes. The canary's health check holds the second node back until `resume`."""

from dataclasses import replace

from .oracle import Order, Rule, Violation
from .orders import build_request, expect, reach
from .records import Rollout
from .session import Reply
from .steps import Step
from .verbs import VERBS
from .world import World


def start(world: World, step: Step) -> None:
    resume(world, step)
    world.proceed()
    verb, nodes = step["verb"] or "rebuild", world.records.nodes
    if not all(reach(world, node, VERBS[verb].sources[:1]) for node in nodes.values()):
        return
    request = build_request(world, Step(verb, {"image": "url"} | step.options))
    waiting = {name: replace(node) for name, node in nodes.items()}
    rollout = Rollout(f"rollout-{next(world.numbers)}", verb, request, waiting, step["by"] == "select")
    orders = _expect(world, rollout)
    options = [f"--name={rollout.name}", "--max-failed=100", *request.cli_options]
    options += [f"--health-url={world.origin.url}/health/{rollout.name}", "--health-limit=1h"]
    options += ["--rebuild"] if verb == "rebuild" else []
    selection = [f"--select=state={VERBS[verb].sources[0]}"] if rollout.is_selected else reversed(nodes)
    reply = world.session.command("rollout", "apply", *selection, *options)
    if not rollout.is_selected:
        reply = _check_named(world, rollout, reply)
    if world.record("rollout", reply, all(order.must_succeed for order in orders)):
        world.records.rollout = rollout
        _follow(world, rollout, orders)


def _check_named(world: World, rollout: Rollout, reply: Reply) -> Reply:
    """The command fails if it skips a named node, but the rollout runs. Returns whether it does."""
    if reply.is_accepted:
        if any(node.is_protected for node in rollout.waiting.values()):
            raise Violation(Rule.REPORTED, "a rollout skipped a named node and reported success", reply.text)
        return reply
    status = world.session.command("rollout", "status", rollout.name)
    if status.is_accepted and all(node["state"] != "skipped" for node in status.json()["status"]["nodes"]):
        raise Violation(Rule.REPORTED, "a rollout was started and reported a failure", reply.text)
    return status if status.is_accepted else reply


def pause(world: World, _step: Step) -> None:
    if rollout := world.records.rollout:
        if world.record("pause", world.session.command("rollout", "pause", rollout.name), False):
            world.origin.healthy.add(rollout.name)


def resume(world: World, _step: Step) -> None:
    """Lets the rollout run to its end."""
    rollout = world.records.rollout
    if not rollout or not all(reach(world, node, ()) for node in world.records.nodes.values()):
        return
    world.proceed()
    orders = _expect(world, rollout)
    world.origin.healthy.add(rollout.name)

    def has_ended() -> bool:
        state = world.cluster.json("rollout", "status", rollout.name)["status"]["state"]
        if state in ("paused", "stopped"):
            world.session.command("rollout", "resume", rollout.name)
        _follow(world, rollout, orders)
        return state in ("completed", "aborted")

    world.cluster.wait_until(has_ended, f"{rollout.name} to end")
    world.records.rollout = None
    world.tally["resume", "succeeded"] += 1


def _expect(world: World, rollout: Rollout) -> list[Order]:
    orders = []
    for name, before in rollout.waiting.items():
        node = world.records.nodes[name]
        order = expect(world, rollout.verb, node, rollout.request)
        order.is_void |= node.occupant != before.occupant
        order.is_void |= rollout.is_selected and before.is_allocated
        order.must_succeed &= not order.is_void and node == before and not node.is_uncertain
        # If the canary failed early, the cache may lack a build that the origin no longer has.
        order.must_succeed &= not any(other.is_uncertain for other in world.records.nodes.values())
        orders.append(order)
    return orders


def _follow(world: World, rollout: Rollout, orders: list[Order]) -> None:
    """Judges the orders of the nodes whose turn has come."""
    status = world.cluster.json("rollout", "status", rollout.name)["status"]
    turns = {node["name"]: node for node in status["nodes"]}
    due = [order for order in orders if order.node.name in rollout.waiting]
    due = [order for order in due if turns[order.node.name]["state"] != "pending"]
    for order in due:
        node, turn = order.node, turns[order.node.name]
        del rollout.waiting[node.name]
        world.session.trace(f"  {rollout.name}: node {node.name} is {turn['state']}. {turn.get('reason', '')}")
        if turn["state"] in ("skipped", "failed") and order.must_succeed:
            raise Violation(Rule.SUCCEEDS, f"a rollout's node is {turn['state']}", turn.get("reason", ""))
        if turn["state"] != "skipped":
            order.is_superseded, node.is_described = turn["state"] == "failed", False
            order.has_operation = not order.is_superseded
            world.begin(order)
    for order in due:
        world.settle(order.node)
