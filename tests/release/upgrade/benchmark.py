"""Measures the pause of an upgrade, as docs/reference/benchmarks.md describes."""

import itertools

from cluster import Site
from sdk.load import Load, add_active_nodes

PAUSE_SECONDS = 0.01


def measure(site: Site, nodes: int) -> None:
    add_active_nodes(site, nodes)
    site.note_tip()
    status = site.json("cluster", "status")["status"]
    site.install()
    with Load(site, site.writers, PAUSE_SECONDS).running() as clients:
        clients.await_progress()
        site.upgrade(site.services)
        clients.await_progress()
    site.verify()
    pauses = [max(later - earlier for earlier, later in itertools.pairwise(it.times)) for it in site.writers]
    entries = int(status["last_log_index"]) - int(status.get("snapshot_index", 0))
    print(f"{nodes} nodes, {status['revision']} events, {entries} log entries after the snapshot")
    print(f"pause: {max(pauses):.1f} s (by client: {', '.join(f'{it:.1f} s' for it in pauses)})")
