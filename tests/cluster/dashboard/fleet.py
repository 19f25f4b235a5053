"""Simulated machines in many states, in a cluster of `bessemer dev`."""

import hashlib
import os
import threading
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from tests.testbed.cluster import Cluster
from tests.testbed.web import LOOPBACK

CLASSES = ["compute", "storage", "gpu"]

# One Linux partition, from 1 MiB to 2 MiB: an image without a partition table is refused.
MBR = bytes(446) + bytes.fromhex("00000000830000000008000000080000") + bytes(48) + b"\x55\xaa"


@contextmanager
def dev_cluster(machines: int = 0) -> Iterator[Cluster]:
    """It has no TLS, so its dashboard needs no sign-in."""
    with Cluster(tls=False) as cluster:
        cluster.client_env["BESSEMER_ACTOR"] = "ada"
        cluster.start_dev(f"--machines={machines}")
        image(cluster).write_bytes(MBR + os.urandom((1 << 20) - len(MBR)) + bytes(30 << 20) + os.urandom(1 << 20))
        yield cluster


def image(cluster: Cluster) -> Path:
    return cluster.dir / "debian-12.raw"


def each(cluster: Cluster, nodes: Sequence[str], verb: str, *options: object) -> None:
    """Runs `bessemer node VERB NODE …` for each of the nodes, a few at a time."""
    with ThreadPoolExecutor(8) as pool:
        list(pool.map(lambda node: cluster.cli("node", verb, node, *options), nodes))


def populate(cluster: Cluster, racks: int, in_rack: int) -> list[str]:
    """Most nodes are deployed, and some are free, in maintenance or failed. Returns some free ones."""
    names = [f"r{rack:02}-n{place:02}" for rack in range(1, racks + 1) for place in range(1, in_rack + 1)]
    count = len(names)

    def create(index: int, name: str) -> None:
        options = ["--driver=fake", f"--driver-info=disk_bytes={64 << 20}", "--property=memory_mb=262144"]
        options += [f"--resource-class={CLASSES[index * len(CLASSES) // count]}", f"--extra=rack={name[:3]}"]
        cluster.cli("node", "create", f"--name={name}", f"--port=02:be:55:{index.to_bytes(3).hex(':')}", *options)

    with ThreadPoolExecutor(8) as pool:
        list(pool.map(create, range(count), names))
    managed, provided, deployed = (names[: count * twentieths // 20] for twentieths in (19, 17, 13))
    each(cluster, managed, "manage", "--wait")
    each(cluster, provided, "provide", "--wait")
    for tenant, first, last in [("physics", 1, 3), ("biology", 4, 5), ("climate", 6, 6)]:
        selector = f"extra.rack in ({','.join(f'r{rack:02}' for rack in range(first, last + 1))})"
        group = ["--name", tenant, "--count", str((last - first + 1) * in_rack), "--select", selector]
        cluster.cli("allocation", "create", "--owner", tenant, *group)
    each(cluster, deployed, "deploy", "--image", image(cluster), "--wait")
    damaged = cluster.dir / "damaged.raw"
    damaged.write_bytes(image(cluster).read_bytes())
    for node in provided[-6:-3]:
        attempt(cluster, "node", "deploy", node, "--image", damaged, "--checksum", "0" * 64, "--wait")
    for node in deployed[40:42] + provided[-9:-7]:
        cluster.cli("node", "maintenance", "on", node, "--reason", "fan replaced")
    each(cluster, provided[len(deployed) :][:6], "set", "--lessee", "climate")
    cluster.cli("node", "alert", deployed[4], "--source", "dcgm", "Xid 79: GPU 3 has fallen off the bus")
    cluster.cli("node", "alert", provided[-1], "--source", "smart", "nvme1 has no spare blocks left")
    return provided[-30:-10]


def attempt(cluster: Cluster, *words: object) -> None:
    """Runs a command that may fail."""
    cluster.run("bessemer", *words, env=cluster.client_env)


def slow_image(cluster: Cluster) -> list[str]:
    """Serves an image so slowly that its preparation can be watched. Returns the options that deploy it."""
    content = MBR + os.urandom((64 << 20) - len(MBR))

    class Handler(BaseHTTPRequestHandler):
        def do_HEAD(self) -> None:
            self.send_response(200)
            self.send_header("Content-Length", str(len(content)))
            self.end_headers()

        def do_GET(self) -> None:
            self.do_HEAD()
            with suppress(OSError):
                for start in range(0, len(content), 1 << 18):
                    self.wfile.write(content[start : start + (1 << 18)])
                    time.sleep(0.5)

        def log_message(self, *_: object) -> None:
            pass

    server = cluster.enter_context(ThreadingHTTPServer((LOOPBACK, 0), Handler))
    threading.Thread(target=server.serve_forever, daemon=True).start()
    cluster.callback(server.shutdown)
    url = f"http://{LOOPBACK}:{server.server_port}/ubuntu-24.04.raw"
    return ["--image", url, "--checksum", hashlib.sha256(content).hexdigest()]
