"""What the generators share."""

import hashlib
import random
import time
from contextlib import AbstractContextManager

from harness import web
from harness.cluster import ORIGIN, Cluster, url
from harness.processes import wait_until

MIB = 1 << 20


def _disk_image() -> bytes:
    """Returns 4 MiB with an MBR, and with incompressible, zero and compressible chunks."""
    image = bytearray(4 * MIB)
    image[446:462] = b"\x80\0\0\0\x83\0\0\0" + (2048).to_bytes(4, "little") + (6144).to_bytes(4, "little")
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


def shifted_clock(offset: str) -> dict[str, str]:
    """Returns the environment in which libfaketime shifts a program's wall clock, for example by `+100y`."""
    library = "/usr/$LIB/faketime/libfaketimeMT.so.1"
    return {"LD_PRELOAD": library, "FAKETIME": offset, "FAKETIME_DONT_FAKE_MONOTONIC": "1"}


def await_state(cluster: Cluster, node: str, *states: str) -> None:
    wait_until(lambda: cluster.state(node) in states, f"node {node} to be {' or '.join(states)}")


def stop_conductor(cluster: Cluster) -> None:
    """Stops the conductor and waits until its lease has expired, after which no more events are added."""
    cluster.stop("conductor")
    time.sleep(5)
