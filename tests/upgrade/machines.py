"""Disk images, and clients that repeatedly deploy them to simulated machines."""

import hashlib
import random
import struct
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

import layout
from clients import Cli, rotated_members
from common import Failure
from load import Client

SECTOR = 512
IMAGE_BYTES = 2 << 20
PARTITION_OFFSET = 1 << 20
DISK_BYTES = 32 << 20


@dataclass(frozen=True)
class Image:
    name: str
    content: bytes


def prepare_image(name: str, home: Path, cli: Cli) -> Image:
    """Adds a raw image to the image cache: an MBR with one Linux partition, filled with data derived from `name`."""
    content = bytearray(PARTITION_OFFSET) + random.Random(name).randbytes(IMAGE_BYTES - PARTITION_OFFSET)
    first_sector, sectors = PARTITION_OFFSET // SECTOR, (IMAGE_BYTES - PARTITION_OFFSET) // SECTOR
    content[446:462] = struct.pack("<B3xB3xII", 0x80, 0x83, first_sector, sectors)
    content[510:512] = b"\x55\xaa"
    path = layout.images_dir(home) / f"{name}.raw"
    path.write_bytes(content)
    cli.run("image", "prepare", path.as_uri(), "--checksum", hashlib.sha256(content).hexdigest(), "--name", name)
    return Image(name, bytes(content))


class Deployer(Client):
    """Enrols one machine, then undeploys and deploys it in each step.

    The images alternate, so data left on the disk by the previous deployment cannot pass the comparison.
    """

    def __init__(self, name: str, mac_address: str, images: Sequence[Image], home: Path, cli: Cli) -> None:
        super().__init__(name)
        self._images = images
        self._cli = cli
        self._deployed: Image | None = None
        options = ["--driver=fake", f"--port={mac_address}", f"--driver-info=disk_bytes={DISK_BYTES}"]
        cli.run("node", "create", "--name", name, *options)
        cli.run("node", "manage", name, "--wait")
        cli.run("node", "provide", name, "--wait")
        self._disk = layout.machines_dir(home) / cli.json("node", "show", name)["metadata"]["id"] / "disk.img"

    def step(self, iteration: int) -> None:
        members = rotated_members(iteration)
        if self._deployed:
            self._cli.run("node", "undeploy", self.name, "--wait", members=members)
        self._deployed = self._images[iteration % len(self._images)]
        self._cli.run("node", "deploy", self.name, "--image", self._deployed.name, "--wait", members=members)
        self.verify()

    def verify(self) -> None:
        """Fails unless the node is active and its disk starts with the image that was deployed last."""
        state = self._cli.json("node", "show", self.name)["status"]["provision_state"]
        if state != "active" or not self._deployed:
            raise Failure(f"{self.name} is {state}, expected active")
        with self._disk.open("rb") as disk:
            if disk.read(IMAGE_BYTES) != self._deployed.content:
                raise Failure(f"the disk of {self.name} differs from {self._deployed.name}")
