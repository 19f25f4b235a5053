"""Runs the scenarios inside the namespaces that ./run creates."""

import os
import sys
import time
from contextlib import closing
from pathlib import Path

import network
from container import HOSTS
from control_plane import ControlPlane
from gitops import gitops
from kubelet import Kubelet
from lifecycle import lifecycle
from machine import serve_sample
from quorum import quorum
from release import Release
from testbed.processes import Processes, run
from values import check_values

SCENARIOS = {"quorum": quorum, "lifecycle": lifecycle, "gitops": gitops}


def main() -> None:
    known = ["values", *SCENARIOS]
    chosen = sys.argv[1:] or known
    if not set(chosen) <= set(known) or (os.getppid(), os.getpid()) != (1, 2):
        sys.exit(f"usage: tests/helm/run [--image NAME] [{'|'.join(known)}...]")
    began = time.monotonic()

    def passed(what: str) -> None:
        print(f"{time.monotonic() - began:4.0f} s  {what}: ok")

    # The caller's proxies, contexts and credentials must not apply.
    for name in os.environ.keys() - {"PATH", "BESSEMER_BIN", "IMAGE_ARCHIVE"}:
        del os.environ[name]
    os.environ["HOME"] = "/run"
    os.umask(0o022)
    run("mount", "-t", "tmpfs", "-o", "mode=755", "tmpfs", "/run")
    if "values" in chosen:
        check_values()
        passed("values")
    if not (names := [name for name in SCENARIOS if name in chosen]):
        return

    network.create()
    with Processes(Path("/run/test")) as processes:
        api = ControlPlane(processes)
        kubelet = processes.enter_context(closing(Kubelet(api, processes.dir)))
        run("mount", "--bind", HOSTS, "/etc/hosts")
        serve_sample(processes)
        try:
            for name in names:
                for step in SCENARIOS[name](Release(processes, api, kubelet, name)):
                    passed(f"{name}: {step}")
        except Exception:
            print(run("kubectl", "get", "--all-namespaces", "pods,statefulsets,jobs"))
            print(run("kubectl", "events", "--all-namespaces", "--types=Warning"))
            raise


if __name__ == "__main__":
    main()
