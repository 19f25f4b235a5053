"""Checks by ping that tenants reach neither each other nor the service networks.

Each scenario has a switch, a service and a cluster of its own, in private namespaces. The logs of a failed scenario
remain in target/networks.
"""

import argparse
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

from tests.testbed.cluster import TARGET
from tests.testbed.processes import run

from . import neutron_scenarios, scenarios, switch_scenarios, topology_scenarios
from .backend import Backend
from .keystone import NeutronWithKeystone
from .lab import Lab
from .neutron import Neutron, RoutedNeutron
from .nova_scenario import nova
from .switch_service import SwitchService

Scenario = Callable[[Lab], None]

COMMON: list[Scenario] = [
    scenarios.tenants,
    scenarios.rescue,
    scenarios.service,
    scenarios.takeover,
    scenarios.fast_track,
    scenarios.refusal,
    scenarios.forbidden_vlan,
    scenarios.outage,
    scenarios.cables,
    scenarios.shared_port,
]
GROUPS: list[tuple[type[Backend], list[Scenario]]] = [
    (Neutron, [*COMMON, neutron_scenarios.vifs, neutron_scenarios.port_group]),
    (Neutron, [neutron_scenarios.ipxe, neutron_scenarios.flat]),
    (Neutron, [topology_scenarios.physical_networks, topology_scenarios.ipv6_only, topology_scenarios.tftp_name]),
    (RoutedNeutron, [topology_scenarios.routed_segments, topology_scenarios.deferred_address]),
    (SwitchService, [*COMMON, switch_scenarios.trunk, switch_scenarios.vlan_ownership, scenarios.control]),
]
SCENARIOS = {
    f"{backend.name}/{scenario.__name__.replace('_', '-')}": (backend, scenario)
    for backend, group in GROUPS
    for scenario in group
}
DEFAULT = list(SCENARIOS)
# Installing and starting Keystone and Nova takes minutes, so this one runs only if it is named.
SCENARIOS["nova"] = NeutronWithKeystone, nova

# The scenario is the first process of its PID namespace, so everything that it starts ends with it.
ISOLATE = "setpriv --pdeathsig=KILL unshare --net --mount --pid --fork --kill-child --mount-proc".split()
SCENARIO_SECONDS = 900


def run_here(name: str) -> None:
    signal.signal(signal.SIGALRM, _time_out)
    signal.alarm(SCENARIO_SECONDS)
    # The switch's SSH server records its logins in /var/log.
    for private in "/run", "/var/log":
        run("mount", "-t", "tmpfs", "-o", "mode=755", "tmpfs", private)
    run("ip", "link", "set", "lo", "up")
    backend, scenario = SCENARIOS[name]
    directory = TARGET / "networks" / name.replace("/", "-")
    shutil.rmtree(directory, ignore_errors=True)
    with Lab(directory) as lab:
        lab.launch(backend(lab, lab.switch))
        scenario(lab)
        lab.conclude()
    shutil.rmtree(directory)


def _time_out(*_: object) -> None:
    raise RuntimeError(f"the scenario has not ended after {SCENARIO_SECONDS} s")


def run_isolated(name: str) -> bool:
    start = time.monotonic()
    command = [*ISOLATE, sys.executable, "-u", "-m", "networks.main", "--here", name]
    result = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, errors="replace")
    details, verdict = (result.stdout, f"FAILED with status {result.returncode}") if result.returncode else ("", "ok")
    print(f"{details}{name}: {verdict}, {time.monotonic() - start:.0f} s", flush=True)
    return result.returncode == 0


def main() -> None:
    listing = "\n".join(f"  {name}\n      {scenario.__doc__}" for name, (_, scenario) in SCENARIOS.items())
    parser = argparse.ArgumentParser(
        "tests/peers/networks/run",
        description=__doc__,
        epilog=f"scenarios:\n{listing}",
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    names_help = "a scenario, or either half of its name; default: all but nova"
    parser.add_argument("names", nargs="*", metavar="NAME", default=DEFAULT, help=names_help)
    parser.add_argument("--jobs", type=int, default=4, help="scenarios at once; most of their time is spent waiting")
    parser.add_argument("--here", help=argparse.SUPPRESS)
    arguments = parser.parse_args()
    if arguments.here:
        return run_here(arguments.here)

    aliases = {name: {name, *name.split("/")} for name in SCENARIOS}
    if unknown := set(arguments.names).difference(*aliases.values()):
        parser.error(f"unknown scenarios: {', '.join(sorted(unknown))}")
    names = [name for name in SCENARIOS if aliases[name] & set(arguments.names)]
    with ThreadPoolExecutor(arguments.jobs) as threads:
        failed = [name for name, ok in zip(names, threads.map(run_isolated, names), strict=True) if not ok]
    if failed:
        sys.exit(f"failed: {' '.join(failed)}")


if __name__ == "__main__":
    main()
