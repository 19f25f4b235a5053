"""Installs the Debian package on hosts with systemd, and operates a site as the guides describe."""

import argparse
import shutil
import signal
import subprocess
import sys
import time
import traceback
from functools import partial
from pathlib import Path

import artifacts
import guide
from compat.harness.releases import NEWEST
from isolation import run_isolated
from lab import Inputs, Lab
from scenarios import day_two, disaster, faults, loss, maintenance, old_site, returning_hosts, upgrade
from tests.testbed.cluster import BIN

# scripts/suites.sh assigns each scenario to a shard.
WITH_HOSTS = {
    "day-two": day_two.run,
    "maintenance": maintenance.run,
    "faults": faults.run,
    "loss": loss.run,
    "upgrade": upgrade.run,
    "old-site": old_site.run,
    "disaster": disaster.run,
    "returning-hosts": returning_hosts.run,
}
SCENARIOS = ["guide", "alerts", *WITH_HOSTS]
# The release with which a scenario starts. a985217 is the last one without a host manager.
OLD_RELEASES = {"upgrade": NEWEST, "old-site": "a985217"}


def main() -> int:
    parser = argparse.ArgumentParser(prog="tests/site/systemd/run", description=__doc__)
    parser.add_argument("scenarios", nargs="*", metavar="SCENARIO", help=f"{', '.join(SCENARIOS)}; default: all")
    names = parser.parse_args().scenarios or SCENARIOS
    if unknown := sorted(set(names) - set(SCENARIOS)):
        parser.error(f"unknown scenario: {', '.join(unknown)}")
    signal.signal(signal.SIGTERM, signal.default_int_handler)

    failed = []
    for name in names:
        start = time.monotonic()
        if not _passes(name):
            failed.append(name)
        print(f"site: {name}: {'FAILED' if name in failed else 'ok'}, {time.monotonic() - start:.0f} s")
    return 1 if failed else 0


def _passes(name: str) -> bool:
    if name == "guide":
        missing = guide.undocumented()
        for command in missing:
            print(f"in none of {', '.join(guide.PAGES)}: {command}")
        return not missing
    if name == "alerts":
        return subprocess.call(["promtool", "test", "rules", Path(__file__).with_name("alert-tests.yaml")]) == 0

    logs = artifacts.CACHE / "logs" / name
    shutil.rmtree(logs, ignore_errors=True)
    logs.mkdir(parents=True)
    try:
        old = artifacts.old_package(OLD_RELEASES[name]) if name in OLD_RELEASES else None
        inputs = Inputs(artifacts.root_file_system(), artifacts.package(BIN), old, logs)
    except Exception:
        traceback.print_exc()
        return False
    if not (passed := run_isolated(partial(_run, name, inputs))):
        print(f"the journals and the commands with their output are in {logs}")
    return passed


def _run(name: str, inputs: Inputs) -> None:
    with Lab(inputs) as lab:
        WITH_HOSTS[name](lab)


if __name__ == "__main__":
    sys.exit(main())
