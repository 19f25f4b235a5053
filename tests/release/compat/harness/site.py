"""The hosts that `bessemer init --dir` sets up. Their ports are fixed, so use `run_isolated`."""

import contextlib
import http.client
import json
from collections.abc import Iterator
from typing import Any

from . import web
from .cluster import Cluster
from .processes import wait_until

# The directory and address of each host.
HOSTS = {"one": "127.0.0.1", "two": "127.0.0.2"}
REST_PORT = 6380

# Stands for the scratch directory in frozen configuration files.
PLACEHOLDER = "@DIR@"

# An operator's addition to the configuration of the first conductor.
OPERATOR_SETTING = "[concurrency]\ndeploys = 7\n"


class Site:
    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.etc = cluster.dir / "one/etc"
        cluster.client_env = {"BESSEMER_CONTEXTS_FILE": str(cluster.dir / "contexts.toml")}

    def init(self, host: str, *options: object) -> None:
        self.cluster.cli("init", "--address", HOSTS[host], "--dir", self.cluster.dir / host, *options)

    @contextlib.contextmanager
    def serve(self, host: str) -> Iterator[None]:
        cluster = self.cluster
        process = cluster.spawn(host, [cluster.programs / "bessemer", "serve", "--dir", cluster.dir / host])

        def is_ready() -> bool:
            if process.poll() is not None:
                raise RuntimeError(f"host {host} exited:\n{cluster.log(host)[-2000:]}")
            return "ready" in cluster.log(host).splitlines()

        try:
            wait_until(is_ready, f"host {host} to start")
            yield
        finally:
            process.terminate()
            process.wait(60)

    def replace_in_configs(self, old: str, new: str) -> None:
        for file in self.cluster.dir.rglob("*.toml"):
            file.write_text(file.read_text().replace(old, new))

    def nodes(self) -> dict[str, Any]:
        """Lists the nodes by REST with the site's token, and by gRPC with its context."""
        tls = web.trust(self.etc / "ca.pem")
        token = (self.etc / "dashboard-token").read_text().strip()
        headers = {"X-Auth-Token": token, "X-OpenStack-Ironic-API-Version": web.REST_VERSION}
        connection = http.client.HTTPSConnection(HOSTS["one"], REST_PORT, timeout=60, context=tls)
        with contextlib.closing(connection):
            connection.request("GET", "/v1/nodes?fields=uuid,name,driver_info", headers=headers)
            response = connection.getresponse()
            if response.status != 200:
                raise RuntimeError(f"listing the nodes returned {response.status}: {response.read()!r}")
            rest = json.load(response)
        return {"rest": rest, "specs": [node["spec"] for node in self.cluster.json("node", "list")]}
