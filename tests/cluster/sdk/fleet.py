"""Credentials, images and simulated machines for the SDK's clients of a cluster."""

import os
import struct
from collections.abc import Iterable
from pathlib import Path
from typing import Any

import grpc

from bessemer import Client
from bessemer.v1.allocation_pb2 import Allocation
from bessemer.v1.node_pb2 import CreateNodeRequest, Node, NodeSpec, NodeVerbRequest
from tests.testbed.cluster import Cluster

from .clients import SECONDS

MIB = 1 << 20


def credentials(cluster: Cluster) -> grpc.ChannelCredentials:
    """An admin's certificate."""
    files = [Path(cluster.client_env[f"BESSEMER_{it}_FILE"]).read_bytes() for it in ("CA", "KEY", "CERTIFICATE")]
    return grpc.ssl_channel_credentials(*files)


def as_admin(cluster: Cluster) -> dict[str, Any]:
    """The usual arguments of either client."""
    return {"credentials": credentials(cluster), "timeout": SECONDS}


def leader_first(cluster: Cluster) -> list[str]:
    leader = cluster.url(cluster.leader())
    return sorted(cluster.member_urls(), key=lambda url: url != leader)


def by_id(allocations: Iterable[Allocation]) -> list[Allocation]:
    return sorted(allocations, key=lambda it: it.metadata.id)


def new_image(cluster: Cluster) -> Path:
    """Writes a bootable image of 4 MiB, with runs of zeros in the middle and at the end."""
    partition = struct.pack("<B3xB3xII", 0x80, 0x83, 1, 4 * MIB // 512 - 1)
    sector = b"\xeb\x63\x90".ljust(446, b"\0") + partition.ljust(64, b"\0") + b"\x55\xaa"
    content = (sector + os.urandom(200_000)).ljust(2 * MIB, b"\0") + os.urandom(1000)
    path = cluster.dir / f"disk {os.urandom(4).hex()}.raw"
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
