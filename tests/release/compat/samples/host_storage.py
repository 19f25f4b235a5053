"""Generates host-storage/: a host with a trimmed event stream and a compressed backup."""

import shutil
import time
from pathlib import Path

from ..harness import nats, outputs
from ..harness.cluster import FrozenCluster
from ..harness.releases import write_json
from ..harness.three_hosts import ThreeHosts


def generate(cluster: FrozenCluster, output: Path) -> None:
    site, backups = ThreeHosts(cluster), cluster.dir / "one/var/backups"

    with site:
        site.init("one")
        site.start("one")
        subject = _trim_stream(cluster)
        expected = {"subject": subject, "nodes": cluster.json("node", "list"), "tip": outputs.chain_tip(cluster)}
        # A manager that finds no backup makes one.
        site.stop("one")
        shutil.rmtree(backups)
        site.start("one")
        cluster.wait_until(lambda: list(backups.glob("*.backup")), "a backup")
    write_json(output / "host-storage/expected.json", expected | {"time": time.time()})
    cluster.pack(output / "host-storage/data.tar.zst", "one", "contexts.toml")


def _trim_stream(cluster: FrozenCluster) -> str:
    """Pushes all events of the node `trimmed` out of the stream, and returns their subject."""
    etc = cluster.dir / "one/etc"
    node = cluster.json("node", "create", "--name=trimmed", "--driver=manual-management")
    subject = f"bessemer.events.node.{node['metadata']['id']}"
    cluster.wait_until(lambda: subject in nats.messages_by_subject(etc, nats.EVENTS), "the node to be published")
    for _ in range(32):
        cluster.cli("chassis", "create", "--extra", f"padding={'x' * 30000}")
    cluster.cli("cluster", "settings", "nats.limit_mib=1")
    cluster.wait_until(lambda: subject not in nats.messages_by_subject(etc, nats.EVENTS), "the stream to be trimmed")
    cluster.cli("cluster", "settings", "nats.limit_mib=16")
    return subject
