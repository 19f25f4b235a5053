"""Starts Kubernetes inside the namespaces that ./run creates, and runs the scenarios."""

import sys
import time
from contextlib import closing

import images
import network
from control_plane import ControlPlane, ready_since
from gitops import gitops
from infrastructure import Infrastructure
from isolation import WORK, isolate
from lifecycle import lifecycle
from machine import serve_sample
from node import Node
from quorum import quorum
from release import Release
from shutdowns import clean_shutdowns
from tests.testbed.processes import Processes
from version_upgrade import version_upgrade

SCENARIOS = {"quorum": quorum, "lifecycle": lifecycle, "gitops": gitops, "upgrade": version_upgrade}


def main() -> None:
    began = time.monotonic()

    def passed(what: str) -> None:
        print(f"{time.monotonic() - began:4.0f} s  {what}: ok")

    isolate()
    network.create()
    with Processes(WORK) as processes:
        api = start_kubernetes(processes)
        serve_sample(processes)
        passed(f"Kubernetes with {len(network.NODES)} nodes")
        for name in (it for it in SCENARIOS if it in sys.argv[1:]):
            site = Release(processes, api, name)
            with clean_shutdowns(site):
                try:
                    for step in SCENARIOS[name](site):
                        passed(f"{name}: {step}")
                except Exception:
                    site.print_state()
                    raise
                site.delete_namespace()
            passed(f"{name}: every container stopped by itself")


def start_kubernetes(processes: Processes) -> ControlPlane:
    def count_ready_nodes() -> int:
        return sum(bool(ready_since(it)) for it in api.call("GET", "nodes")["items"])

    archive = images.assemble()
    api = ControlPlane(processes)
    for name in network.NODES:
        Node(processes, name, archive)
    archive.unlink()
    processes.enter_context(closing(Infrastructure(api)))
    processes.wait_until(lambda: count_ready_nodes() == len(network.NODES), "ready nodes")
    return api


if __name__ == "__main__":
    main()
