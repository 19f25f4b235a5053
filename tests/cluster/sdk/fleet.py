"""A real cluster with simulated machines, and images for them."""

import os
import signal
import struct
from pathlib import Path
from typing import Any

import grpc
from tests.testbed.cluster import Cluster
from tests.testbed.processes import kill

from bessemer import Client
from bessemer.v1.cluster_pb2 import GetStatusRequest
from bessemer.v1.node_pb2 import CreateNodeRequest, Node, NodeSpec, NodeVerbRequest

from .clients import SECONDS

MIB = 1 << 20


class Fleet(Cluster):
    @property
    def urls(self) -> list[str]:
        return [self.url(member) for member in self.members]

    @property
    def credentials(self) -> grpc.ChannelCredentials:
        """An admin's certificate."""
        files = [Path(self.client_env[f"BESSEMER_{it}_FILE"]).read_bytes() for it in ("CA", "KEY", "CERTIFICATE")]
        return grpc.ssl_channel_credentials(*files)

    @property
    def options(self) -> dict[str, Any]:
        """The usual arguments of either client."""
        return {"credentials": self.credentials, "timeout": SECONDS}

    def leader(self, client: Client) -> str:
        leader_id = 0

        def is_elected() -> int:
            nonlocal leader_id
            leader_id = client.cluster.GetStatus(GetStatusRequest()).leader_id
            return leader_id

        self.wait_until(is_elected, "a leader")
        return self.members[leader_id - 1]

    def kill(self, name: str) -> None:
        kill(self._servers.pop(name))

    def freeze(self, name: str) -> None:
        self._servers[name].send_signal(signal.SIGSTOP)

    def image(self) -> Path:
        """Writes a new bootable image of 4 MiB, with runs of zeros in the middle and at the end."""
        partition = struct.pack("<B3xB3xII", 0x80, 0x83, 1, 4 * MIB // 512 - 1)
        sector = b"\xeb\x63\x90".ljust(446, b"\0") + partition.ljust(64, b"\0") + b"\x55\xaa"
        content = (sector + os.urandom(200_000)).ljust(2 * MIB, b"\0") + os.urandom(1000)
        path = self.dir / f"disk {os.urandom(4).hex()}.raw"
        path.write_bytes(content.ljust(4 * MIB, b"\0"))
        return path


def available_node(client: Client, resource_class: str = "", **extra: str) -> Node:
    spec = NodeSpec(driver="fake", resource_class=resource_class, automated_clean=False, extra=extra)
    spec.driver_info["disk_bytes"] = 128 * MIB
    suffix = os.urandom(4)
    name, address = f"node-{suffix.hex()}", f"52:54:{suffix.hex(':')}"
    client.nodes.CreateNode(CreateNodeRequest(name=name, spec=spec, port_addresses=[address]))
    client.wait_for_state(client.nodes.ManageNode(NodeVerbRequest(node=name)), "manageable", SECONDS)
    return client.wait_for_state(client.nodes.ProvideNode(NodeVerbRequest(node=name)), "available", SECONDS)
