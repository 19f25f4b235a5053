"""Measures the pause of an upgrade, as docs/reference/benchmarks.md describes."""

import argparse
import itertools
from pathlib import Path

from tests.cluster.sdk.load import add_active_nodes
from tests.testbed.cluster import Cluster

from .upgraded_site import UpgradedSite

PAUSE_SECONDS = 0.01


def measure(site: UpgradedSite, nodes: int) -> None:
    site.start_old()
    add_active_nodes(site.cluster, nodes)
    site.note_tip()
    status = site.cluster.json("cluster", "status")["status"]
    site.install()
    with site.under_load(pause=PAUSE_SECONDS) as clients:
        clients.await_progress()
        site.upgrade(site.services)
        clients.await_progress()
    site.verify()
    site.cluster.check_servers()
    pauses = [max(later - earlier for earlier, later in itertools.pairwise(it.times)) for it in site.writers]
    entries = int(status["last_log_index"]) - int(status.get("snapshot_index", 0))
    print(f"{nodes} nodes, {status['revision']} events, {entries} log entries after the snapshot")
    print(f"pause: {max(pauses):.1f} s (by client: {', '.join(f'{it:.1f} s' for it in pauses)})")


if __name__ == "__main__":
    parser = argparse.ArgumentParser(prog="scripts/bench upgrade", description=__doc__)
    for name in "old", "new":
        parser.add_argument(f"--{name}-bin", type=Path, required=True, metavar="DIR", help="a release build")
    parser.add_argument("--nodes", type=int, default=10_000, metavar="N", help="default: 10000")
    arguments = parser.parse_args()
    with Cluster(arguments.old_bin.resolve(), members=3) as cluster:
        measure(UpgradedSite(cluster, arguments.new_bin.resolve()), arguments.nodes)
