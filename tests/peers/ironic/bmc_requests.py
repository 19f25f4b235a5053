"""Counts the Redfish requests that Bessemer and a real Ironic send to manage, provide, deploy and undeploy one node.

A second run of each product times the deployment while every BMC request is delayed. Each run has a new server and a
new emulator. docs/reference/benchmarks.md has the method.
"""

import argparse
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from http import HTTPStatus

from tests.cluster.model.server import serve
from tests.testbed import tools
from tests.testbed.checks import check
from tests.testbed.cluster import Cluster
from tests.testbed.processes import Processes, run
from tests.testbed.web import Response

from .counting_bmc import PASSWORD, SYSTEM, USER, Emulator, MachineState, Proxy, Request
from .ironic_server import Api, Ironic

PRODUCTS = ("bessemer", "ironic")
NODE = "machine"
# A phase ends after this long without a request, so it includes requests that follow the change of state.
QUIET_SECONDS = 2
# Ironic's API and conductor share one process, so faster polling would slow its deployment.
POLL_SECONDS = 0.25
# Enough for Ironic's deployment at the longest delay.
PHASE_SECONDS = 600
MAX_DELAY_SECONDS = 10

# The redfish hardware type gets its preferred interfaces. The BMC gets the ISO's own URL, as it does from Bessemer.
IRONIC_OVERRIDES = """
[DEFAULT]
enabled_deploy_interfaces = fake,direct,ramdisk
enabled_inspect_interfaces = fake,redfish
enabled_raid_interfaces = fake,redfish
enabled_vendor_interfaces = no-vendor,redfish

[conductor]
sync_power_state_interval = 0

[deploy]
ramdisk_image_download_source = http

[sensor_data]
send_sensor_data = false
"""

CONDUCTOR_SETTINGS = {"power_sync": {"interval_seconds": 0}, "sensors": {"interval_seconds": 0}}


@dataclass(frozen=True)
class Phase:
    name: str
    # The provision state in which it ends.
    state: str


DEPLOY = Phase("deploy", "active")
PHASES = (Phase("manage", "manageable"), Phase("provide", "available"), DEPLOY, Phase("undeploy", "available"))


@dataclass(frozen=True)
class Measurement:
    requests: list[Request]
    # From the API request until the node is in the phase's state.
    seconds: float


Results = dict[Phase, Measurement]


def serve_iso(owner: Processes) -> str:
    """Serves a small ISO, which nothing boots, and returns its URL."""
    tools.packages("xorriso:xorriso")
    iso, readme = owner.dir / "live.iso", owner.dir / owner.write("README", "The fake system boots nothing.\n")
    run("xorriso", "-as", "mkisofs", "-quiet", "-o", iso, readme)
    return serve(owner, lambda *_: Response(200, iso.read_bytes())) + "/live.iso"


@contextmanager
def start(product: str) -> Iterator[tuple[Processes, Api]]:
    if product == "ironic":
        with Processes() as processes:
            yield processes, Ironic(processes, overrides=IRONIC_OVERRIDES).api
    else:
        # Both products are measured alike: without TLS and fast track.
        with Cluster(tls=False) as cluster:
            cluster.start_all(conductor=CONDUCTOR_SETTINGS)
            yield cluster, Api(cluster.rest_url)


def create_node(api: Api, address: str) -> None:
    driver_info = {
        "redfish_address": address,
        "redfish_system_id": SYSTEM,
        "redfish_username": USER,
        "redfish_password": PASSWORD,
        "redfish_auth_type": "basic",
    }
    interfaces = {"boot_interface": "redfish-virtual-media", "deploy_interface": "ramdisk"}
    node = {"name": NODE, "driver": "redfish", "driver_info": driver_info, "automated_clean": False, **interfaces}
    api.call("POST", "nodes", node)


def change_state(api: Api, phase: Phase) -> float:
    """Requests the phase's verb, and returns the seconds until the node is in its state."""
    begin = time.monotonic()
    api.call("PUT", f"nodes/{NODE}/states/provision", {"target": phase.name})
    while True:
        states = api.call("GET", f"nodes/{NODE}/states")
        state, seconds = states["provision_state"], time.monotonic() - begin
        check(not states["last_error"], f"{phase.name} failed in the state `{state}`: {states['last_error']}")
        if state == phase.state:
            return seconds
        check(seconds < PHASE_SECONDS, f"{phase.name} timed out after {PHASE_SECONDS} s in the state `{state}`")
        time.sleep(POLL_SECONDS)


def verify_machine(api: Api, emulator: Emulator, phase: Phase, iso: str) -> None:
    expected = MachineState("On", (iso,)) if phase == DEPLOY else MachineState("Off", ())
    actual = emulator.state()
    check(actual == expected, f"after {phase.name}, the emulator has {actual} instead of {expected}")
    reported = api.node(NODE)["power_state"]
    check(reported == f"power {actual.power.lower()}", f"after {phase.name}, the node's power state is `{reported}`")
    if phase == DEPLOY:
        target = emulator.boot_target()
        check(target == "Cd", f"after {phase.name}, the boot target is {target} instead of Cd")


def verify_requests(phase: Phase, requests: list[Request]) -> None:
    check(all(each.status != HTTPStatus.BAD_GATEWAY for each in requests), f"the emulator failed during {phase.name}")
    if phase == DEPLOY:
        # The emulator's final state would be the same if the machine had started before it could boot the ISO.
        changes = [each for each in requests if each.method != "GET" and (each.status or 0) < HTTPStatus.BAD_REQUEST]
        check(changes[-1].path.endswith("ComputerSystem.Reset"), f"{changes[-1]} came after the power-on")


def measure(product: str, delay_seconds: float, trace: bool = False) -> Results:
    """Takes one node through all phases. Only the requests of the deployment are delayed."""
    results = {}
    with start(product) as (owner, api):
        emulator, proxy, iso = Emulator(owner), Proxy(owner), serve_iso(owner)
        proxy.emulator_port = emulator.port
        # Any request that the creation causes counts for the first phase.
        create_node(api, proxy.url)
        for phase in PHASES:
            if phase == DEPLOY:
                api.call("PATCH", f"nodes/{NODE}", [{"op": "add", "path": "/instance_info/boot_iso", "value": iso}])
            proxy.delay_seconds = delay_seconds if phase == DEPLOY else 0
            try:
                seconds = change_state(api, phase)
                # At once, so that a product cannot report the state first and do the work later.
                verify_machine(api, emulator, phase, iso)
            finally:
                requests = proxy.take_requests(QUIET_SECONDS)
                for request in requests if trace else ():
                    print(product, phase.name, request.method, request.path, request.status)
            api.wait_until_idle(NODE)
            verify_machine(api, emulator, phase, iso)
            verify_requests(phase, requests)
            results[phase] = Measurement(requests, seconds)
    return results


def report(counted: dict[str, Results], delayed: dict[str, Results], delay_seconds: float) -> None:
    def row(title: str, cells: list[object]) -> None:
        print(f"{title:<40}", *(f"{cell:>9}" for cell in cells))

    totals = [sum(len(each.requests) for each in results.values()) for results in counted.values()]
    seconds = [results[DEPLOY].seconds for results in delayed.values()]
    row("", [*counted])
    for phase in PHASES:
        row(f"requests of {phase.name}", [len(results[phase].requests) for results in counted.values()])
    row("requests in total", [*totals])
    if delayed:
        row(f"deploy at {delay_seconds:g} s per request: requests", [len(r[DEPLOY].requests) for r in delayed.values()])
        row(f"deploy at {delay_seconds:g} s per request: seconds", [f"{each:.1f}" for each in seconds])
    if len(counted) == len(PRODUCTS):
        print(f"ratio bmc-requests.total {totals[0]} {totals[1]} {totals[1] / totals[0]:.2f}")
        if delayed:
            print(f"ratio bmc-requests.slow-deploy {seconds[0]:.1f} {seconds[1]:.1f} {seconds[1] / seconds[0]:.2f}")


def main() -> None:
    parser = argparse.ArgumentParser(prog="python3 -m tests.peers.ironic.bmc_requests", description=__doc__)
    parser.add_argument("--only", choices=PRODUCTS, help="measure one product")
    parser.add_argument(
        "--delay",
        type=float,
        default=2,
        metavar="SECONDS",
        help="delay of each BMC request in the timed deployment; 0 skips that run (default: 2)",
    )
    parser.add_argument(
        "--trace", action="store_true", help="print each counted request: product, phase, method, path and status"
    )
    options = parser.parse_args()
    if not 0 <= options.delay <= MAX_DELAY_SECONDS:
        parser.error(f"--delay must be between 0 and {MAX_DELAY_SECONDS} seconds")

    counted, delayed = {}, {}
    for product in [options.only] if options.only else PRODUCTS:
        counted[product] = measure(product, 0, options.trace)
        if options.delay:
            delayed[product] = measure(product, options.delay)
    report(counted, delayed, options.delay)


if __name__ == "__main__":
    main()
