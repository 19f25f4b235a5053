"""The system under test: a member, two conductors and an image cache."""

import json
import shlex
import shutil
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from tests.testbed.checks import check
from tests.testbed.cluster import CACHE, Cluster
from tests.testbed.processes import kill

from .equipment import Equipment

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


class Services(Cluster):
    def __init__(self, trace: Callable[[str], None], equipment: Equipment) -> None:
        super().__init__(conductors=2)
        self.trace, self.equipment = trace, equipment

    def launch(self) -> None:
        ramdisk = self.dir / "ramdisk"
        ramdisk.mkdir()
        for name in "vmlinuz", "initramfs.zst", "cmdline":
            (ramdisk / name).write_text("unused")
        # The conductor replaces this placeholder with a machine's settings and boot token.
        placeholder = b"# bessemer: the network of this machine".ljust(8192, b"\n")
        (ramdisk / "bessemer-ramdisk.iso").write_bytes(bytes(1 << 16) + placeholder)
        self._configure("api", {"conductor_lease_milliseconds": 30_000})
        self._configure(CACHE, {})
        interval = SYNC_INTERVAL_SECONDS if self.equipment.sync else 0
        sync = {"interval_seconds": interval, "recovery_seconds": 1, "force": self.equipment.forces_power}
        ipmi = {"ipmitool": str(Path(__file__).with_name("ipmitool"))}
        for conductor in self.conductors:
            http = {"listen": self.address(f"{conductor}/http"), "ramdisk_dir": str(ramdisk), "insecure": True}
            # Fast track is off, until the action `fast-track` enables it for a node.
            timers = {"fast_track": {"idle_seconds": IDLE_SECONDS}, "power_sync": sync}
            self._configure(conductor, {"http": http, "ipmi": ipmi, **timers})
        self.revive("api", CACHE)
        self.revive(*self.conductors)

    def crash(self, *services: str) -> None:
        for service in services:
            kill(self._servers.pop(service))

    def revive(self, *services: str) -> None:
        for service in services:
            self._launch(service, self.programs)
        for service in services:
            self._wait_for(service)

    def restore(self, backup: str) -> None:
        """Restores and starts the member, and starts the conductors. All must be down."""
        shutil.rmtree(self.dir / "api")
        self.cli("cluster", "restore", backup, "--data-dir=api", "--member-id=1", f"--address={self.address('api')}")
        self.revive("api")
        self.revive(*self.conductors)

    def command(self, *words: str) -> Reply:
        """Runs a CLI command that may be refused."""
        result = self.run("bessemer", *words, "-o", "json", env=self.client_env)
        request = f"bessemer {shlex.join(words)}"
        check(result.returncode in (0, 1, 2) and "Usage:" not in result.stderr, f"{request}: {result.stderr}")
        text = result.stderr + result.stdout if result.returncode else result.stdout
        return self._traced(request, Reply(result.returncode == 0, text))

    def request(self, method: str, path: str, body: object) -> Reply:
        """Sends a REST request that may be refused."""
        response = self.rest_response(method, path, body)
        return self._traced(f"{method} {path} {json.dumps(body)}", Reply(response.status < 300, response.body.decode()))

    def status(self, node: str) -> Status:
        fields = self.rest("GET", f"/v1/nodes/{node}/states")
        state = fields["provision_state"]
        is_busy = state.endswith("ing") or "wait" in state or bool(fields["target_power_state"])
        return Status(state, fields["last_error"] or "", is_busy)

    def power(self, node: str) -> str:
        """Returns the recorded power state, or the reason why it is not final."""
        fields = self.rest("GET", f"/v1/nodes/{node}")
        if fields["maintenance"]:
            return f"in maintenance: {fields['maintenance_reason']}"
        return "changing" if fields["target_power_state"] else str(fields["power_state"])

    def operations(self, node: str) -> list[dict[str, str]]:
        """Returns the node's operations, newest first."""
        return list(self.json("operation", "list", f"--node={node}"))

    def move(self, node: str) -> Move:
        network = self.json("node", "show", node)["status"].get("network") or {}
        return Move(network.get("moving_to") or "", str(network.get("error") or ""))

    def _traced(self, request: str, reply: Reply) -> Reply:
        self.trace(f"  {request}" + ("" if reply.is_accepted else f" -> {' '.join(reply.text.split())[:400]}"))
        return reply
