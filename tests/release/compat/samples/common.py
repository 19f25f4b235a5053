"""What the generators share."""

import hashlib
import random
from contextlib import AbstractContextManager
from pathlib import Path

from tests.testbed.checks import wait_until

from ..harness import outputs, web
from ..harness.cluster import ORIGIN, FrozenCluster, url
from ..harness.history import revision_of, stored_events

MIB = 1 << 20


def _disk_image() -> bytes:
    """Returns 4 MiB with an EFI system partition, and incompressible, zero and compressible chunks."""
    image = bytearray(4 * MIB)
    image[446:462] = b"\x80\0\0\0\xef\0\0\0" + (2048).to_bytes(4, "little") + (6144).to_bytes(4, "little")
    image[510:512] = b"\x55\xaa"
    image[MIB : MIB + 4096] = random.Random(1).randbytes(4096)
    image[3 * MIB :] = b"frozen sample..\n" * (MIB // 16)
    return bytes(image)


IMAGE = _disk_image()
IMAGE_SHA256 = hashlib.sha256(IMAGE).hexdigest()
IMAGE_URL = url(ORIGIN, "/tiny.raw")


def origin() -> AbstractContextManager[list[str]]:
    """Serves the image and its checksum file."""
    return web.serve(ORIGIN, {"/tiny.raw": IMAGE, "/SHA256SUMS": f"{IMAGE_SHA256}  tiny.raw\n".encode()})


def await_state(cluster: FrozenCluster, node: str, *states: str) -> None:
    wait_until(lambda: cluster.state(node) in states, f"node {node} to be {' or '.join(states)}")


def stop_conductor(cluster: FrozenCluster) -> None:
    """Stops the conductor and waits until it is offline, after which no events are added."""
    cluster.stop("conductor")
    wait_until(lambda: not cluster.is_online("conductor"), "the conductor to be offline")


def kill_member(cluster: FrozenCluster) -> None:
    """Kills the member once its events are stored, because an orderly stop would take a snapshot."""
    revision = revision_of(outputs.chain_tip(cluster))

    def is_stored() -> bool:
        return any(it["revision"] == revision for it in stored_events(cluster.dir / "member"))

    wait_until(is_stored, f"event {revision} to be stored")
    cluster.crash("api")


def require_no_snapshot(data_dir: Path) -> None:
    if list(data_dir.glob("snapshot-*")):
        raise RuntimeError(f"{data_dir} has a snapshot, so opening it would not read all events and commands")


def pack_log(cluster: FrozenCluster, archive: Path, *others: str) -> None:
    """Ends the member and packs its directory, which has the log and the events, but no snapshot."""
    kill_member(cluster)
    require_no_snapshot(cluster.dir / "member")
    cluster.pack(archive, "member", *others)
