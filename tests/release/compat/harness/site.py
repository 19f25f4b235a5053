"""The hosts of site/, which `bessemer init --dir` sets up."""

from typing import Any

from tests.testbed.checks import check
from tests.testbed.cluster import Cluster
from tests.testbed.web import request

from . import web

# The directory and address of each host.
HOSTS = {"one": "127.0.0.1", "two": "127.0.0.2"}
REST_PORT = 6380

# Stands for the scratch directory in frozen configuration files.
PLACEHOLDER = "@DIR@"

# An operator's addition to the configuration of the first conductor.
OPERATOR_SETTING = "[concurrency]\ndeploys = 7\n"


def replace_in_configs(cluster: Cluster, old: str, new: str) -> None:
    for file in cluster.dir.rglob("*.toml"):
        file.write_text(file.read_text().replace(old, new))


def nodes(cluster: Cluster) -> dict[str, Any]:
    """Lists the nodes by REST with the site's token, and by gRPC with its context."""
    etc = cluster.dir / "one/etc"
    login = {"X-Auth-Token": (etc / "dashboard-token").read_text().strip()}
    url = f"https://{HOSTS['one']}:{REST_PORT}/v1/nodes?fields=uuid,name,driver_info"
    response = request("GET", url, None, login, web.trust(etc / "ca.pem"))
    check(response.status == 200, f"listing the nodes returned {response.status}: {response.body!r}")
    return {"rest": response.json(), "specs": [node["spec"] for node in cluster.json("node", "list")]}
