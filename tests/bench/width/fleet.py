"""Enrolls the fleet in bulk, and grows it from one size to the next."""

import base64
import json
import random
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import TypeVar

from bessemer.v1.allocation_pb2 import (
    AllocateNodesRequest,
    AllocationSpec,
    CreateAllocationRequest,
    RenewAllocationsRequest,
)
from bessemer.v1.cluster_pb2 import ClusterStatus, GetStatusRequest, ListConductorsRequest
from bessemer.v1.logs_pb2 import GetConsoleLogRequest
from bessemer.v1.node_pb2 import (
    ConfigDrive,
    DeploymentSpec,
    DeployNodeRequest,
    ListNodesRequest,
    NodeFilter,
    NodeVerbRequest,
    SetNodeAlertRequest,
)
from tests.testbed.checks import check, wait_until
from tests.testbed.redfish import Json

from . import writer
from .connection import LIMIT_SECONDS
from .host import Host
from .machines import BASELINE, GROUPED, LIGHT_RUNBOOK, MOCK_URL, RACK, SYSTEM_ISO, UNFIT, Machine

# The nodes that are set up at once. One process simulates all BMCs.
BATCH, BMC_BATCH = 1000, 200
THREADS = 16
CONSOLE_NODE, CONSOLE_LINES = "console", 500
LEASE_SECONDS = 30 * 24 * 3600
# About 4 KB, which do not compress well.
USER_DATA = b"#!/bin/sh\n# " + base64.b64encode(random.Random(0).randbytes(3000)) + b"\n"
DEPLOYMENT = ["--deploy-interface=ramdisk", f"--boot-iso={SYSTEM_ISO}", "--user-data=user-data"]

T = TypeVar("T")


def batches(items: Sequence[T], size: int) -> Iterator[Sequence[T]]:
    return (items[first : first + size] for first in range(0, len(items), size))


class Fleet:
    def __init__(self, host: Host, is_light: bool) -> None:
        self.host, self.sdk = host, host.admin.sdk
        # Light machines are never powered on, so they can share their files.
        self._light_directory = str(host.cluster.machine("light")) if is_light else ""
        self.machines: list[Machine] = []
        self._allocations: list[str] = []
        self._configure()
        self._console_file = self._record_console()

    def sampled(self, position: int) -> Machine:
        """Rows use the newest rack, which a search in the order of enrollment reaches last."""
        return self.machines[position - RACK]

    def status(self) -> ClusterStatus:
        return self.sdk.cluster.GetStatus(GetStatusRequest())

    def grow(self, size: int) -> None:
        last_rack = range(size - RACK, size)
        added = [
            Machine(
                number, directory="" if number in last_rack else self._light_directory, is_sampled=number in last_rack
            )
            for number in range(len(self.machines), size)
        ]
        for batch in batches(added, BATCH):
            file = self.host.cluster.write("nodes.json", json.dumps({"nodes": [it.record() for it in batch]}))
            self.host.cluster.cli("node", "import", file)
        nodes, system = (
            self.sdk.nodes,
            DeploymentSpec(
                deploy_interface="ramdisk", boot_iso=SYSTEM_ISO, config_drive=ConfigDrive(user_data=USER_DATA)
            ),
        )
        with_bmc, deployed = [it for it in added if not it.is_light], [it for it in added if it.is_deployed]
        self._order("manage", added, lambda it: nodes.ManageNode(NodeVerbRequest(node=it)))
        self._order("inspect", with_bmc, lambda it: nodes.InspectNode(NodeVerbRequest(node=it)))
        self._order("provide", added, lambda it: nodes.ProvideNode(NodeVerbRequest(node=it)))
        self._order("deploy", deployed, lambda it: nodes.DeployNode(DeployNodeRequest(node=it, deployment=system)))
        with ThreadPoolExecutor(THREADS) as pool:
            for allocations in pool.map(self._allocate, added):
                self._allocations += allocations
        self.machines += added
        # The logs of a large fleet's operations displace older lines.
        self._fill_console_log()

    def pad_history(self, events: int) -> None:
        """Renews leases, which records one event for each, until the history has this length."""
        while (missing := events - self.status().revision) > 0:
            some = self._allocations[: min(missing, BATCH)]
            self.sdk.allocations.RenewAllocations(RenewAllocationsRequest(allocations=some))

    def settle(self) -> None:
        """Waits until NATS has all events, so that their publication does not disturb a row."""
        marker = f"settled at {time.monotonic()}"
        rest, path = self.host.admin.rest, f"/v1/nodes/{writer.NODE}"
        node_id = rest.json("GET", path)["uuid"]
        receive = self.host.subscriber.listen(f"bessemer.events.node.{node_id}")
        rest.json("PATCH", path, [{"op": "add", "path": "/description", "value": marker}])

        def is_published() -> bool:
            (conductor,) = self.sdk.cluster.ListConductors(ListConductorsRequest()).conductors
            return conductor.online and conductor.condition.unpublished_subjects == 0

        wait_until(is_published, "the conductor to publish all events", LIMIT_SECONDS)
        receive(marker)

    def manifest(self, machine: Machine) -> Json:
        """Describes what the node already is."""
        manifest = {"kind": "Node", "metadata": {"name": machine.name}, "spec": machine.spec()}
        drive = {"user_data": base64.b64encode(USER_DATA).decode()}
        system = {"deploy_interface": "ramdisk", "boot_iso": SYSTEM_ISO, "config_drive": drive}
        ports = {"ports": [it["address"] for it in machine.ports()]}
        return manifest | ports | ({"deployment": system} if machine.is_deployed else {})

    def _configure(self) -> None:
        host = self.host
        (host.cluster.dir / "user-data").write_bytes(USER_DATA)
        image = {"component": "BIOS", "version": "3.0", "url": f"{MOCK_URL}/bios/3.0"}
        baseline = [
            {"step": "firmware.update", "args": {"settings": [image]}},
            {"step": "bios.apply_configuration", "args": {"settings": [{"name": "Option001", "value": "Enabled"}]}},
            {"step": "management.apply_settings", "args": {"ntp_servers": ["ntp.example.org"]}},
        ]
        for name, steps in (BASELINE, baseline), (LIGHT_RUNBOOK, [{"step": "wait", "args": {"seconds": 1}}]):
            host.cluster.cli("runbook", "create", name, "--steps", json.dumps(steps))
        settings = {
            "firmware.baselines": BASELINE,
            "ironic_networking.url": f"{MOCK_URL}/switches",
            "ironic_networking.idle_network": "access/native_vlan=99",
            "ironic_networking.provisioning_network": "access/native_vlan=10",
        }
        host.cluster.cli("cluster", "settings", *(f"{key}={value}" for key, value in settings.items()))
        host.cluster.cli("node", "create", f"--name={writer.NODE}", "--driver=manual-management")

    def _record_console(self) -> Path:
        """Adds a `fake` node and returns its console, because the mock BMCs have no serial console."""
        host = self.host
        node = host.cluster.json("node", "create", f"--name={CONSOLE_NODE}", "--driver=fake", "--automated-clean=false")
        for words in ["manage"], ["provide"], ["deploy", *DEPLOYMENT]:
            host.cluster.cli("node", *words, CONSOLE_NODE, "--wait")
        host.cluster.cli("node", "console", CONSOLE_NODE, "--record=on")
        return host.cluster.machine(node["metadata"]["id"]) / "console.log"

    def _fill_console_log(self) -> None:
        def is_recorded() -> bool:
            with self._console_file.open("a") as console:
                console.write("[  OK  ] Started a service of the tenant's system.\n" * 50)
            return len(self.sdk.logs.GetConsoleLog(GetConsoleLogRequest(node=CONSOLE_NODE)).lines) >= CONSOLE_LINES

        self.host.cluster.wait_until(is_recorded, "the console log")

    def _order(self, verb: str, machines: Sequence[Machine], submit: Callable[[str], object]) -> None:
        """Uses the SDK, which outwaits a site that is busy with the earlier orders. The command would give up."""
        light, others = ([it.name for it in machines if it.is_light == wanted] for wanted in (True, False))
        with ThreadPoolExecutor(THREADS) as pool:
            for batch in *batches(light, BATCH), *batches(others, BMC_BATCH):
                list(pool.map(submit, batch))
                self._wait_for(verb)

    def _wait_for(self, verb: str) -> None:
        deadline = time.monotonic() + LIMIT_SECONDS
        while busy := [it for it, count in self.status().provision_states.items() if count and _is_busy(it)]:
            self.host.cluster.check_servers()
            check(time.monotonic() < deadline, f"nodes stay in {busy}")
            time.sleep(0.1)
        for node in self.sdk.nodes.ListNodes(ListNodesRequest(filter=NodeFilter(selector="failed"), page_size=1)).nodes:
            check(False, f"`{verb}` has failed on {node.metadata.name}: {node.status.last_error}")

    def _allocate(self, machine: Machine) -> list[str]:
        """Gives a system its instance as Nova does, and a rack its group and its alert. Returns the group's ids."""
        if machine.is_deployed:
            self.sdk.allocations.CreateAllocation(
                CreateAllocationRequest(id=machine.instance, node=machine.name, spec=AllocationSpec())
            )
        elif machine.position == UNFIT:
            self.sdk.nodes.SetNodeAlert(SetNodeAlertRequest(node=machine.name, source="dcgm", message="a GPU is lost"))
        elif machine.position == GROUPED.start:
            names = [Machine(machine.number + offset).name for offset in range(len(GROUPED))]
            spec = AllocationSpec(resource_class="gold", candidate_nodes=names, owner=f"team-{machine.rack}")
            group = AllocateNodesRequest(
                name=f"g{machine.rack}", spec=spec, count=len(names), ttl_seconds=LEASE_SECONDS
            )
            return [it.metadata.id for it in self.sdk.allocations.AllocateNodes(group).allocations]
        return []


def _is_busy(state: str) -> bool:
    return state.endswith("ing") or "wait" in state
