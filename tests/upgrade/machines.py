"""Disk images, and clients that repeatedly deploy them to simulated machines."""

import hashlib
import random
import struct
from collections.abc import Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from cluster import RollingCluster
from load import Client
from testbed.checks import Failure

SECTOR = 512
IMAGE_BYTES = 2 << 20
PARTITION_OFFSET = 1 << 20
DISK_BYTES = 32 << 20


@dataclass(frozen=True)
class Image:
    name: str
    content: bytes


def prepare_image(name: str, cluster: RollingCluster) -> Image:
    """Adds a raw image to the image cache: an MBR with one Linux partition, filled with data derived from `name`."""
    content = bytearray(PARTITION_OFFSET) + random.Random(name).randbytes(IMAGE_BYTES - PARTITION_OFFSET)
    first_sector, sectors = PARTITION_OFFSET // SECTOR, (IMAGE_BYTES - PARTITION_OFFSET) // SECTOR
    content[446:462] = struct.pack("<B3xB3xII", 0x80, 0x83, first_sector, sectors)
    content[510:512] = b"\x55\xaa"
    path = cluster.images / f"{name}.raw"
    path.write_bytes(content)
    cluster.cli("image", "prepare", path.as_uri(), "--checksum", hashlib.sha256(content).hexdigest(), "--name", name)
    return Image(name, bytes(content))


class Deployer(Client):
    """Enrols one machine, then undeploys and deploys it in each step.

    The images alternate, so data left on the disk by the previous deployment cannot pass the comparison.
    """

    def __init__(self, name: str, mac: str, images: Sequence[Image], cluster: RollingCluster, programs: Path) -> None:
        super().__init__(name)
        self._images = images
        self._cluster = cluster
        self._cli = partial(cluster.cli, programs=programs)
        self._show = partial(cluster.json, "node", "show", name, programs=programs)
        self._deployed: Image | None = None
        options = ["--driver=fake", f"--port={mac}", f"--driver-info=disk_bytes={DISK_BYTES}"]
        self._cli("node", "create", "--name", name, *options)
        self._cli("node", "manage", name, "--wait")
        self._cli("node", "provide", name, "--wait")
        self._disk = cluster.machine(self._show()["metadata"]["id"]) / "disk.img"

    def step(self, iteration: int) -> None:
        members = self._cluster.rotated_members(iteration)
        if self._deployed:
            self._cli("node", "undeploy", self.name, "--wait", members=members)
        self._deployed = self._images[iteration % len(self._images)]
        self._cli("node", "deploy", self.name, "--image", self._deployed.name, "--wait", members=members)
        self.verify()

    def verify(self) -> None:
        """Fails unless the node is active and its disk starts with the image that was deployed last."""
        state = self._show()["status"]["provision_state"]
        if state != "active" or not self._deployed:
            raise Failure(f"{self.name} is {state}, expected active")
        with self._disk.open("rb") as disk:
            if disk.read(IMAGE_BYTES) != self._deployed.content:
                raise Failure(f"the disk of {self.name} differs from {self._deployed.name}")
