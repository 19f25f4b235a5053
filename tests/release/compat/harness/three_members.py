"""Clusters of three members, with configurations that every release accepts."""

import os
import signal
from collections.abc import Iterable
from pathlib import Path
from typing import Any

from .cluster import Cluster
from .releases import BIN
from .sealed import AGENT, SealedCluster

# isort: split
from tests.testbed.processes import kill_descendants

MEMBERS = ("api-1", "api-2", "api-3")


class ThreeMembers(Cluster):
    """Each member's data directory has the member's name."""

    member_count = len(MEMBERS)

    def __init__(self, programs: Path = BIN) -> None:
        super().__init__(programs)
        self.use(programs)

    def use(self, programs: Path) -> None:
        """Takes the commands and services that start from now on from `programs`."""
        self.programs = programs
        self.env["AGENT_PROGRAM"] = str(programs / "bessemer-agent")

    def config(self, service: str) -> dict[str, object]:
        config = super().config(service)
        if service in MEMBERS:
            del config["metrics_listen"]
            # A conductor that waits for a processor must not lose its nodes.
            return config | {"data_dir": service, "conductor_lease_milliseconds": 60_000}
        if service == "conductor":
            config["fake"] = {"machines_dir": str(self.dir / "machines"), "agent_program": str(AGENT)}
            # The first releases have no operation logs.
            config.pop("logs", None)
        return config

    def start_members(self) -> None:
        """Starts all three before it waits for any, because a conversion may need every voter."""
        self.start_together(*MEMBERS)
        for member in MEMBERS:
            self.wait_until(lambda: self.json("node", "list", members=[member]) is not None, member)  # noqa: B023

    def stop_members(self) -> None:
        """Stops the members once all have applied the same commands."""
        self.wait_until(lambda: len({self.cli("event", "verify", members=[it]) for it in MEMBERS}) == 1, "equal tips")
        self.stop(*MEMBERS)

    def resume_agents(self, nodes: Iterable[Any]) -> None:
        """Starts the agent of each of these nodes' machines that was in the ramdisk, with its memory intact."""
        urls = [word for member in MEMBERS for word in ("--api-url", self.url(member))]
        for node in (it["metadata"]["id"] for it in nodes):
            if (memory := self.machine(node) / "memory").exists():
                (port,) = self.rest("GET", f"/v1/nodes/{node}/ports")["ports"]
                self.spawn(f"agent-{node}", [AGENT, *urls, "--mac", port["address"], "--state-dir", memory])

    def kill_all(self) -> None:
        """Sends SIGKILL to every service before it waits for any, and then kills the agents."""
        self.check_servers()
        for process in self._servers.values():
            os.kill(process.pid, signal.SIGKILL)
        kill_descendants()
        self._servers.clear()


class SealedMembers(ThreeMembers, SealedCluster):
    """Three members with TLS and logins."""
