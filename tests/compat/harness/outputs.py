"""Reads everything that a member reports about its stored data."""

from pathlib import Path
from typing import Any

from . import web
from .cluster import REST, Cluster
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


def collect(cluster: Cluster) -> dict[str, Any]:
    """Maps the name of each file of expected outputs to its current content. No conductor may be running."""
    outputs = {f"{kind.replace(' ', '-')}-list": cluster.json(*kind.split(), "list") for kind in RESOURCES}
    ids = [node["metadata"]["id"] for node in outputs["node-list"]]
    outputs["node-history"] = {node: cluster.json("node", "history", node) for node in ids}
    for kind in ("nodes", "ports"):
        outputs[f"rest-{kind}"] = web.request(REST, "GET", f"/v1/{kind}/detail").json()
    return outputs


def compare(cluster: Cluster, expected: Path) -> list[str]:
    return [
        problem
        for name, current in collect(cluster).items()
        for problem in regressions(read_corrected(expected / f"{name}.json"), current, name)
    ]


def chain_tip(cluster: Cluster) -> str:
    """Verifies the event chain and returns its tip as HASH@REVISION."""
    return cluster.cli("event", "verify").split()[-1]
