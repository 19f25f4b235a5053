"""Machines in racks, with a baseline, and the cluster that manages them."""

import json
import re
from collections.abc import Mapping
from functools import partial
from typing import Any

from tests.peers.ironic.counting_bmc import PASSWORD, USER
from tests.testbed import web
from tests.testbed.checks import check
from tests.testbed.cluster import Cluster

from .machine import SETTING, Machine

RUNBOOK = "CUSTOM_BASELINE"
# One update leads from the old version to the baseline, and a second one past it.
OLD, BASELINE = "1.0.0", "1.1.0"
DEFAULT, WANTED = "Enabled", "Disabled"
# Neither the emulator nor the conductor downloads the image.
IMAGE = {"component": "bios", "url": f"http://{web.LOOPBACK}/bios.bin", "version": BASELINE}


class Racks:
    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self._running_members = set(cluster.members)
        self.machines: dict[str, Machine] = {}
        # The machine of each changing request, in order of arrival.
        self.journal: list[str] = []
        # The state in which `launch` leaves each node.
        self.states: dict[str, str] = {}

    def add(self, name: str, state: str, version: str = OLD, value: str = DEFAULT) -> Machine:
        """`name` is RACK-ANYTHING, and `state` is `available`, `active` or `observed`."""
        self.states[name] = state
        self.machines[name] = Machine(self.cluster, name, self.journal, version, value, is_on=state != "available")
        return self.machines[name]

    def launch(self, image: Mapping[str, str] = IMAGE) -> None:
        """Starts the cluster, makes a runbook with `image` the baseline, and enrolls the machines."""
        # On a busy host, only a killed conductor may lose its lease.
        self.cluster.start_all(api={"conductor_lease_milliseconds": 10_000})
        setting = {"name": SETTING, "value": WANTED}
        update = {"step": "firmware.update", "args": {"settings": [image]}, "priority": 20}
        configure = {"step": "bios.apply_configuration", "args": {"settings": [setting]}, "priority": 10}
        self.cluster.cli("runbook", "create", RUNBOOK, "--steps", json.dumps([update, configure]))
        self.cluster.cli("cluster", "settings", f"firmware.baselines={RUNBOOK}")
        for name, machine in self.machines.items():
            self.cluster.wait_until(partial(web.is_listening, machine.emulator_port), f"the emulator of {name}")
            info = {"redfish_address": machine.url, "redfish_username": USER, "redfish_password": PASSWORD}
            info |= {"redfish_system_id": machine.system, "bmc_apply_timeout": "5"}
            # The emulator shows no boot progress, so a deployed node's turn lasts this long after its restart.
            info |= {"boot_seconds": "15"} if self.states[name] != "available" else {}
            info |= {"observe_only": "true"} if self.states[name] == "observed" else {}
            options = [f"--driver-info={key}={value}" for key, value in info.items()]
            options += [f"--trait={RUNBOOK}", f"--extra=rack={name.partition('-')[0]}", "--automated-clean=false"]
            self.cluster.cli("node", "create", f"--name={name}", "--driver=redfish", *options)
        self.cluster.cli("node", "manage", *self.machines, "--wait")
        for name, state in self.states.items():
            verb = ["provide"] if state == "available" else ["adopt", "--deploy-interface=noop"]
            self.cluster.cli("node", *verb, name, "--wait")

    def crash(self, node: str) -> None:
        """Sends SIGKILL to the leader, and to the conductor that has claimed `node`."""
        conductor = self.cluster.json("node", "show", node)["status"]["claim"]["conductor_id"]
        leader = self.cluster.leader()
        self.cluster.crash(leader)
        self.cluster.crash(conductor)
        self._running_members.remove(leader)

    def roll_out(self, name: str, *options: str) -> None:
        """Starts a rollout on all machines in their order, so the first one with drift is the canary."""
        self.cluster.cli("rollout", "apply", *self.machines, f"--name={name}", f"--runbook={RUNBOOK}", *options)

    def outcome(self, rollout: str) -> tuple[str, dict[str, str]]:
        """Waits for the end of a rollout. Returns its state, and that of each node."""
        self.cluster.wait_until(lambda: self.rollout(rollout)["state"] != "running", f"the end of rollout {rollout}")
        status = self.rollout(rollout)
        return status["state"], {node["name"]: node["state"] for node in status["nodes"]}

    def rollout(self, name: str) -> Any:
        return self.cluster.json("rollout", "status", name)["status"]

    def selected(self, selector: str) -> list[str]:
        return sorted(node["metadata"]["name"] for node in self.cluster.json("node", "list", "--select", selector))

    def check_drift(self, **expected: list[str]) -> None:
        """Checks the nodes of each drift in `firmware status`, the selector and each running member's metric."""
        groups = [
            group for model in self.cluster.json("firmware", "status")["models"] for group in model.get("groups", [])
        ]
        for drift in "equal", "different", "unknown":
            nodes = sorted(expected.get(drift, []))
            shown = sorted(node for group in groups if group["drift"] == drift for node in group["nodes"])
            _check_equal(shown, nodes, f"`{drift}` in `firmware status`")
            _check_equal(self.selected(f"drift={drift}"), nodes, f"drift={drift}")
            for member in self._running_members:
                self.cluster.wait_until(partial(self._check_metric, member, drift, len(nodes)), "the metric")

    def _check_metric(self, member: str, drift: str, expected: int) -> bool:
        url = self.cluster.url(f"{member}/metrics") + "/metrics"
        text = web.request("GET", url, tls=self.cluster.trust()).body.decode()
        sample = re.search(rf'^bessemer_api_nodes_by_drift{{drift="{drift}"}} (\d+)$', text, re.MULTILINE)
        _check_equal(int(sample[1]) if sample else 0, expected, f"the count of `{drift}` on {member}")
        return True


def _check_equal(found: object, expected: object, subject: str) -> None:
    check(found == expected, f"{subject}: expected {expected}, found {found}")
