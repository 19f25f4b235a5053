"""The keys, logins and outputs of a cluster with `is_sealed`, as in level-7/."""

import secrets
from pathlib import Path
from typing import Any

from tests.testbed.processes import Process

from . import clock, outputs
from .cluster import AGENT, FrozenCluster
from .releases import read_json

PROJECTS = ("red", "blue", "green")


def create_keys(cluster: FrozenCluster) -> None:
    cluster.client_env = {}
    cluster.cli("pki", "init", "--dir=pki")
    for service in (*cluster.members, "conductor", "image-cache"):
        cluster.cli("pki", "issue", *cluster.identity(service), "--dir=pki", "--host", cluster.host)
    cluster.write("secret-keys", cluster.cli("secrets", "key"))
    cluster.write("url-key", secrets.token_hex(32) + "\n")
    (cluster.dir / "logins").mkdir()
    add_to_token_file(cluster, "anna", "--role=admin")
    log_in(cluster)


def issue_offline(cluster: FrozenCluster, name: str, *options: str) -> Any:
    # Before 0.2.0, every token is issued offline.
    offline = ["--offline"] if "--offline" in cluster.cli("token", "issue", "--help") else []
    return cluster.json("token", "issue", name, *options, *offline)


def add_to_token_file(cluster: FrozenCluster, name: str, *options: str) -> None:
    issued = issue_offline(cluster, name, *options)
    cluster.write(f"logins/{name}", issued["token"])
    file = cluster.dir / "tokens"
    cluster.write(file.name, (file.read_text() if file.exists() else "") + issued["line"] + "\n")


def log_in(cluster: FrozenCluster) -> None:
    """Makes later calls as the admin `anna`."""
    cluster.client_env = {
        "BESSEMER_API": ",".join(map(cluster.url, cluster.members)),
        "BESSEMER_CA_FILE": "pki/ca.pem",
        "BESSEMER_TOKEN_FILE": "logins/anna",
    }


def open_sample(sample: Path, members: int = 1) -> FrozenCluster:
    """Unpacks a sample into a new cluster. The clock continues from its freeze, so no deadline has passed."""
    cluster = FrozenCluster(members=members, is_sealed=True)
    cluster.unpack(sample / "data.tar.zst")
    cluster.env |= clock.starting_at(read_json(sample / "facts.json")["time"])
    log_in(cluster)
    return cluster


def resume_agent(cluster: FrozenCluster, node: str) -> Process:
    """Starts the agent of a machine that was frozen in the ramdisk, with its memory intact."""
    (port,) = cluster.request("GET", f"/v1/nodes/{node}/ports")["ports"]
    options = ["--api-url", cluster.url("api"), "--ca-file", str(cluster.ca_file), "--mac", port["address"]]
    return cluster.spawn(f"agent-{node}", [AGENT, *options, "--state-dir", cluster.machine_of(node) / "memory"])


def views(cluster: FrozenCluster) -> dict[str, Any]:
    """Returns what the member reports, to the admin and to each project. Needs no conductor."""
    found = {"admin": _view(cluster)}
    for project in PROJECTS:
        with cluster.caller(project):
            found[project] = _view(cluster)
    erased = [node for node in ("storage", "spare") if node in found["admin"]["names"]]
    found["site"] = {
        "settings": outputs.settings(cluster),
        "tokens": cluster.json("token", "list"),
        "ports": cluster.json("port", "list"),
        "erase-reports": {node: cluster.json("node", "erase-report", node) for node in erased},
    }
    return found


def _view(cluster: FrozenCluster) -> dict[str, Any]:
    return {
        "nodes": {node["metadata"]["name"]: node for node in cluster.json("node", "list")},
        "rest-nodes": {node["name"]: node for node in cluster.request("GET", "/v1/nodes/detail")["nodes"]},
        # An added key counts as compatible, but a project must not see more nodes.
        "names": cluster.cli("node", "list", "-o", "name").split(),
        "allocations": cluster.json("allocation", "list"),
        "operations": cluster.json("operation", "list", "--limit=0"),
    }
