"""Reads everything that a member reports about its stored data."""

from pathlib import Path
from typing import Any

from . import web
from .cluster import REST, FrozenCluster
from .compare import regressions
from .corrections import read_corrected

RESOURCES = (
    "node",
    "port",
    "portgroup",
    "allocation",
    "deploy-template",
    "runbook",
    "inspection-rule",
    "chassis",
    "volume connector",
    "volume target",
    "rollout",
)

REST_LISTINGS = {
    "rest-nodes": "/v1/nodes/detail",
    "rest-ports": "/v1/ports/detail",
    "rest-inspection-rules": "/v1/inspection_rules?detail=true",
    "rest-runbooks": "/v1/runbooks?detail=true",
}

NOT_FROZEN_BY_0695960 = ("rest-inspection-rules", "rest-runbooks")


def collect(cluster: FrozenCluster) -> dict[str, Any]:
    """Maps the name of each file of expected outputs to its current content. No conductor may be running."""
    outputs = {f"{kind.replace(' ', '-')}-list": cluster.json(*kind.split(), "list") for kind in RESOURCES}
    ids = [node["metadata"]["id"] for node in outputs["node-list"]]
    outputs["node-history"] = {node: cluster.json("node", "history", node) for node in ids}
    for name, path in REST_LISTINGS.items():
        outputs[name] = web.request(REST, "GET", path).json()
    return outputs


def compare(cluster: FrozenCluster, expected: Path) -> list[str]:
    return [
        problem
        for name, current in collect(cluster).items()
        if not ("0695960" in expected.parts and name in NOT_FROZEN_BY_0695960)
        for problem in regressions(read_corrected(expected / f"{name}.json"), current, name)
    ]


def compare_with_newest_revisions(cluster: FrozenCluster) -> list[str]:
    """Lists how each node differs from `node show --at` its newest revision. No conductor may be running."""
    problems = []
    # Other subjects, such as conductors, also affect how a node is shown.
    revision = chain_tip(cluster).partition("@")[2]
    for node in cluster.json("node", "list"):
        name = node["metadata"]["name"]
        past = cluster.json("node", "show", name, "--at", revision)
        problems += regressions(node, past, name) + regressions(past, node, f"{name}@{revision}")
    return problems


def chain_tip(cluster: FrozenCluster) -> str:
    """Verifies the event chain and returns its tip as HASH@REVISION."""
    return cluster.cli("event", "verify").split()[-1]


def collect_level_6(cluster: FrozenCluster) -> dict[str, Any]:
    """Like `collect`, with the outputs that feature level 6 added.

    Node histories are left out for their size. The chain tip covers their events.
    """
    outputs = {f"{kind}-list": cluster.json(kind, "list") for kind in ("node", "port", "allocation", "rollout")}
    outputs["rest-nodes"] = web.request(REST, "GET", REST_LISTINGS["rest-nodes"]).json()
    outputs["settings"] = settings(cluster)
    outputs["holds"] = cluster.json("cluster", "holds")
    outputs["conductors"] = [conductor["id"] for conductor in cluster.json("conductor", "list")]
    outputs["erase-report"] = cluster.json("node", "erase-report", "erased")
    outputs["firmware"] = web.request(REST, "GET", "/v1/nodes/flashed/firmware").json()
    outputs["vifs"] = cluster.json("node", "vif", "list", "vifs")
    return outputs


def settings(cluster: FrozenCluster) -> dict[str, Any]:
    """Maps each site setting to its value and source, so that a later version may add settings."""
    entries = cluster.json("cluster", "settings")["values"]
    return {entry["key"]: {"value": entry.get("value", ""), "source": entry["source"]} for entry in entries}
