"""Clients that write to nodes and record each acknowledged write."""

import time
import uuid
from abc import abstractmethod
from collections.abc import Sequence
from functools import partial
from pathlib import Path

from cluster import RollingCluster
from load import Client

WRITES_PER_NODE = 25


class Writer(Client):
    """Creates nodes and adds keys to their `extra`. No key is written twice, so no write can mask a lost one."""

    def __init__(self, name: str, cluster: RollingCluster) -> None:
        super().__init__(name)
        self._cluster = cluster
        self.acknowledged: dict[str, dict[str, str]] = {}
        """The expected `extra` by node name."""
        self.slowest_seconds = 0.0

    def step(self, iteration: int) -> None:
        node = f"{self.name}-{iteration // WRITES_PER_NODE}"
        key, value = f"write{iteration}", f"value-{uuid.uuid4()}"
        write = self.update if node in self.acknowledged else self.create
        started = time.monotonic()
        write(node, key, value, self._cluster.rotated_members(iteration))
        self.slowest_seconds = max(self.slowest_seconds, time.monotonic() - started)
        self.acknowledged.setdefault(node, {})[key] = value

    @abstractmethod
    def create(self, node: str, key: str, value: str, members: Sequence[str]) -> None:
        """Creates a node with one key in `extra`."""

    @abstractmethod
    def update(self, node: str, key: str, value: str, members: Sequence[str]) -> None:
        """Adds a key to a node's `extra`."""


class CliWriter(Writer):
    def __init__(self, name: str, cluster: RollingCluster, programs: Path) -> None:
        super().__init__(name, cluster)
        self._cli = partial(cluster.cli, programs=programs)

    def create(self, node: str, key: str, value: str, members: Sequence[str]) -> None:
        self._cli("node", "create", "--name", node, "--driver=fake", f"--extra={key}={value}", members=members)

    def update(self, node: str, key: str, value: str, members: Sequence[str]) -> None:
        self._cli("node", "set", node, f"--extra={key}={value}", members=members)


class RestWriter(Writer):
    def create(self, node: str, key: str, value: str, members: Sequence[str]) -> None:
        self._cluster.rest("POST", "/v1/nodes", {"name": node, "driver": "fake", "extra": {key: value}}, members)

    def update(self, node: str, key: str, value: str, members: Sequence[str]) -> None:
        patch = [{"op": "add", "path": f"/extra/{key}", "value": value}]
        self._cluster.rest("PATCH", f"/v1/nodes/{node}", patch, members)
