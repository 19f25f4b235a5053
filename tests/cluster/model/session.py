"""The configuration of the cluster under test, and an operator's requests to it."""

import json
import shlex
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from tests.testbed.checks import check
from tests.testbed.cluster import CACHE, Cluster

from .equipment import Equipment
from .ramdisk import boot_server

IDLE_SECONDS = 4
SYNC_INTERVAL_SECONDS = 1


@dataclass(frozen=True)
class Reply:
    is_accepted: bool
    text: str

    def json(self) -> Any:
        return json.loads(self.text)


@dataclass(frozen=True)
class Status:
    state: str
    error: str
    is_busy: bool
    # Whether all that remains is a move outside a plan.
    is_moving: bool = False


@dataclass(frozen=True)
class Move:
    """A node's unfinished move. Both fields are empty if it has none."""

    target: str
    error: str


def start(cluster: Cluster, equipment: Equipment) -> None:
    cluster.start("api", conductor_lease_milliseconds=30_000)
    cluster.start(CACHE)
    interval = SYNC_INTERVAL_SECONDS if equipment.sync else 0
    for conductor in cluster.conductors:
        cluster.start(
            conductor,
            http=boot_server(cluster, conductor),
            ipmi={"ipmitool": str(Path(__file__).with_name("ipmitool"))},
            # Fast track is off, until the action `fast-track` enables it for a node.
            fast_track={"idle_seconds": IDLE_SECONDS},
            power_sync={"interval_seconds": interval, "recovery_seconds": 1, "force": equipment.forces_power},
        )


@dataclass(frozen=True)
class Session:
    """An operator's requests. `trace` gets a line for each one that may be refused."""

    cluster: Cluster
    trace: Callable[[str], None]

    def command(self, *words: str) -> Reply:
        """Runs a CLI command that may be refused."""
        result = self.cluster.run("bessemer", *words, "-o", "json", env=self.cluster.client_env)
        request = f"bessemer {shlex.join(words)}"
        check(result.returncode in (0, 1, 2) and "Usage:" not in result.stderr, f"{request}: {result.stderr}")
        text = result.stderr + result.stdout if result.returncode else result.stdout
        return self._traced(request, Reply(result.returncode == 0, text))

    def request(self, method: str, path: str, body: object) -> Reply:
        """Sends a REST request that may be refused."""
        response = self.cluster.rest_response(method, path, body)
        return self._traced(f"{method} {path} {json.dumps(body)}", Reply(response.status < 300, response.body.decode()))

    def status(self, node: str) -> Status:
        fields = self.cluster.rest("GET", f"/v1/nodes/{node}/states")
        state = fields["provision_state"]
        is_busy = state.endswith("ing") or "wait" in state or bool(fields["target_power_state"])
        return Status(state, fields["last_error"] or "", is_busy)

    def power(self, node: str) -> str:
        """Returns the recorded power state, or the reason why it is not final."""
        fields = self.cluster.rest("GET", f"/v1/nodes/{node}")
        if fields["maintenance"]:
            return f"in maintenance: {fields['maintenance_reason']}"
        return "changing" if fields["target_power_state"] else str(fields["power_state"])

    def operations(self, node: str) -> list[dict[str, str]]:
        """Returns the node's operations, newest first."""
        return list(self.cluster.json("operation", "list", f"--node={node}"))

    def move(self, node: str) -> Move:
        network = self.cluster.json("node", "show", node)["status"].get("network") or {}
        return Move(network.get("moving_to") or "", str(network.get("error") or ""))

    def _traced(self, request: str, reply: Reply) -> Reply:
        self.trace(f"  {request}" + ("" if reply.is_accepted else f" -> {' '.join(reply.text.split())[:400]}"))
        return reply
