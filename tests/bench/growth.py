"""Measures the disk and memory of a new one-host site while its nodes are deployed again and again."""

import argparse
import base64
import json
import os
import time
from pathlib import Path

from tests.testbed import namespace
from tests.testbed.checks import wait_until
from tests.testbed.cluster import Cluster
from tests.testbed.processes import run

NODES = [f"n{number}" for number in range(20)]
BACKUPS_KEPT = 5
TIMEOUT_SECONDS = 900


def cycle(cluster: Cluster) -> None:
    """Each round has other user data, which does not compress."""
    (cluster.dir / "user-data").write_bytes(b"#!/bin/sh\n# " + base64.b64encode(os.urandom(1500)))
    cluster.cli("node", "deploy", *NODES, "--deploy-interface", "fake", "--user-data", "user-data", "--wait")
    cluster.cli("node", "undeploy", *NODES, "--wait")


def events(cluster: Cluster) -> int:
    return int(cluster.json("cluster", "status")["status"]["revision"])


def disk(var: Path) -> dict[str, float]:
    def used(pattern: str) -> int:
        """The bytes that these files and directories take on the disk."""
        return sum(path.stat().st_blocks * 512 for top in var.glob(pattern) for path in [top, *top.rglob("*")])

    # The manager writes a backup as soon as it has none.
    for old in var.glob("backups/*.backup"):
        old.unlink()
    wait_until(lambda: used("backups/*.backup"), "the manager to write a backup", TIMEOUT_SECONDS)
    backup = used("backups/*.backup")
    total = used("*") - used("nats") - used("image-cache") + (BACKUPS_KEPT - 1) * backup
    history = used("api/events") + used("api/index")
    return {
        "history": history,
        "ledger": used("api"),
        "backup": backup,
        "operation_logs": used("operation-logs"),
        "stream": used("nats"),
        "total": total,
        "total_by_history": round(total / history, 1),
        "total_by_ledger": round(total / used("api"), 1),
    }


def anonymous_mib(pid: int | str) -> int:
    return int(Path(f"/proc/{pid}/status").read_text().split("RssAnon:")[1].split()[0]) >> 10


def measure(cluster: Cluster, events_max: int, step: int) -> None:
    for name in NODES:
        cluster.cli("node", "create", "--name", name, "--driver", "fake")
    cluster.cli("node", "manage", *NODES, "--wait")
    cluster.cli("node", "provide", *NODES, "--wait")
    pid, started = cluster.process("site").pid, time.monotonic()
    for target in range(step, events_max + 1, step):
        while events(cluster) < target:
            cycle(cluster)
        nats = run("pgrep", "--parent", str(pid), "nats-server").strip()
        memory = {"serve_mib": anonymous_mib(pid), "nats_mib": anonymous_mib(nats)}
        progress = {"events": events(cluster), "seconds": round(time.monotonic() - started)}
        print(json.dumps({**progress, **memory, **disk(cluster.dir / "site/var")}), flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(prog="scripts/bench growth", description=__doc__)
    parser.add_argument("--events", type=int, default=200_000, help="stop at this many events")
    parser.add_argument("--step", type=int, default=20_000, help="the events between two measurements")
    options = parser.parse_args()
    # A site's ports are fixed.
    namespace.enter()
    with Cluster() as cluster:
        cluster.cli_seconds = TIMEOUT_SECONDS
        cluster.start_site()
        measure(cluster, options.events, options.step)


if __name__ == "__main__":
    main()
