"""The steps that keep a firmware rollout waiting for the release of its canaries."""

from bessemer.v1.node_pb2 import GetNodeRequest
from bessemer.v1.rollout_pb2 import GetRolloutRequest, ListRolloutsRequest, Rollout, SteerRolloutRequest
from tests.testbed.checks import check

from .calls import grpc
from .machines import BASELINE, BULK_MAX, IN_ROLLOUT, LIGHT_RUNBOOK
from .row import Context

OPTIONS = (
    f"--select {IN_ROLLOUT} --runbook {BASELINE} --runbook {LIGHT_RUNBOOK} --max-per extra.rack=1 --wait-for-release"
)
START = f"rollout apply {OPTIONS} --max-nodes {BULK_MAX}"
REQUEST = {
    "nodes": "$rollout_nodes",
    "spec": {
        "runbooks": [BASELINE, LIGHT_RUNBOOK],
        "key_limits": [{"key": "extra.rack", "max": 1}],
        "wait_for_release": True,
    },
}


def _running(context: Context) -> list[Rollout]:
    rollouts = context.fleet.sdk.rollouts.ListRollouts(ListRolloutsRequest()).rollouts
    return [it for it in rollouts if it.status.state in ("running", "paused")]


def abort(context: Context) -> None:
    for rollout in _running(context):
        context.fleet.sdk.rollouts.AbortRollout(SteerRolloutRequest(rollout=rollout.metadata.id))


def follow(context: Context) -> None:
    """Sets `$rollout` to the one that is running."""
    (running,) = _running(context)
    nodes = context.fleet.sdk.rollouts.GetRollout(GetRolloutRequest(rollout=running.metadata.id)).status.nodes
    pending = [it.node_id for it in nodes if it.state == "pending"]
    check(any(it.state == "waiting" for it in nodes), "no node of the rollout waits for its release")
    check(len(pending) > len(nodes) / 2, f"only {len(pending)} of the rollout's {len(nodes)} nodes are pending")
    context.values.update(rollout=running.metadata.id, pending_nodes=pending)


def restart(context: Context) -> None:
    abort(context)
    grpc("Rollout.CreateRollout", REQUEST, "running")(context)
    follow(context)


def choose_pending(context: Context) -> None:
    """Sets `$pending` to another node. It does not start when it is released, because the canaries still wait."""
    while True:
        if not context.values["pending_nodes"]:
            restart(context)
        node = context.values["pending"] = context.values["pending_nodes"].pop()
        # A node that an earlier row has leased is no longer in the rollout.
        if context.fleet.sdk.nodes.GetNode(GetNodeRequest(node=node)).status.rollout.state == "pending":
            return
