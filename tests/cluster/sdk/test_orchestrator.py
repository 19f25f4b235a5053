"""The example orchestrator with a rollout of a firmware baseline, and the fleet's drift."""

import json
import sys
import unittest

from tests.testbed.cluster import REPOSITORY
from tests.testbed.processes import kill

from bessemer import Client
from bessemer.v1 import rollout_pb2 as pb
from bessemer.v1.firmware_pb2 import GetFleetFirmwareRequest, RefreshFirmwareRequest

from .clients import SECONDS
from .fleet import Fleet, available_node

RUNBOOK = "CUSTOM_BASELINE"

# Logs its arguments, ACTION and NODE. The files `hold-ACTION-NODE` and `fail-ACTION-NODE` control it.
HOOK = """
cd "$(dirname "$0")"
echo "$1 $2" >>calls
while [ -e "hold-$1-$2" ]; do sleep 0.05; done
[ ! -e "fail-$1-$2" ]
"""


class Orchestrator(unittest.TestCase):
    def setUp(self):
        self.fleet = self.enterContext(Fleet(tls=False))
        self.fleet.start_all()
        self.client = self.enterContext(Client(self.fleet.urls, timeout=SECONDS))
        (self.fleet.dir / "hook").write_text(HOOK)
        (self.fleet.dir / "calls").touch()
        self.create_runbook(RUNBOOK, "ProcTurboMode")

    def test_orchestrator_drains_one_node_of_a_rack_at_a_time_across_a_restart(self):
        first, second, undrainable, excluded = nodes = self.add_nodes(4)
        self.fleet.cli("cluster", "settings", f"firmware.baselines={RUNBOOK}")
        self.assertEqual(self.drift(), {"unknown": set(nodes)})
        for node in nodes:
            self.assertTrue(self.client.firmware.RefreshFirmware(RefreshFirmwareRequest(node=node)).changed)
        self.assertEqual(self.drift(), {"different": set(nodes)})

        self.create_rollout(nodes)
        self.client.rollouts.SkipRolloutNode(pb.RolloutNodeRequest(rollout="bios", node=excluded))
        self.control(f"fail-drain-{undrainable}")
        hold = self.control(f"hold-drain-{first}")
        process = self.start("killed")
        self.wait_for_calls(1)
        self.assertEqual(self.states()[first], "waiting")
        kill(process)
        # The node has its turn while no orchestrator runs.
        hold.unlink()
        self.client.rollouts.ReleaseRolloutNode(pb.RolloutNodeRequest(rollout="bios", node=first))
        self.fleet.wait_until(lambda: self.states()[second] == "waiting", "the second node's turn")

        self.assertEqual(self.start("restarted").wait(SECONDS), 0)
        expected = [f"{action} {node}" for node in (first, second, undrainable) for action in ("drain", "uncordon")]
        self.assertEqual(self.calls(), expected)
        self.assertEqual(self.drift(), {"equal": {first, second}, "different": {undrainable, excluded}})
        self.assertEqual(self.start("late").wait(SECONDS), 0)
        self.assertEqual(self.calls(), expected)

    def test_abort_uncordons_a_node_that_has_not_started_but_not_a_failed_one(self):
        failing, draining = self.add_nodes(2)
        self.create_runbook("CUSTOM_BROKEN", "NoSuchSetting")
        self.create_rollout([failing, draining], "CUSTOM_BROKEN")
        hold = self.control(f"hold-drain-{draining}")
        process = self.start("orchestrator")
        self.fleet.wait_until(lambda: self.states()[failing] == "failed", "the canary to fail")
        self.fleet.cli("rollout", "skip", "bios", failing)
        self.fleet.cli("rollout", "resume", "bios")
        self.wait_for_calls(2)
        self.fleet.cli("rollout", "abort", "bios")
        hold.unlink()

        self.assertEqual(process.wait(SECONDS), 1)
        self.assertEqual(self.calls(), [f"drain {failing}", f"drain {draining}", f"uncordon {draining}"])
        self.assertIn(f"{failing} has failed", self.fleet.log("orchestrator"))

    def test_failed_uncordon_is_retried_before_the_next_drain(self):
        first, second = self.add_nodes(2)
        self.create_rollout([first, second])
        failure = self.control(f"fail-uncordon-{first}")
        process = self.start("orchestrator")
        self.wait_for_calls(3)
        self.assertEqual(set(self.calls()), {f"drain {first}", f"uncordon {first}"})
        failure.unlink()
        self.assertEqual(process.wait(SECONDS), 0)
        self.assertEqual(self.calls()[-2:], [f"drain {second}", f"uncordon {second}"])

    def add_nodes(self, count):
        names = [available_node(self.client, rack="r1").metadata.name for _ in range(count)]
        self.fleet.cli("node", "set", *names, "--trait", RUNBOOK)
        return names

    def create_runbook(self, name, setting):
        steps = [{"step": "bios.apply_configuration", "args": {"settings": [{"name": setting, "value": "Disabled"}]}}]
        self.fleet.cli("runbook", "create", name, "--trait", RUNBOOK, "--steps", json.dumps(steps))

    def create_rollout(self, nodes, runbook=RUNBOOK):
        limit = pb.KeyLimit(key="extra.rack", max=1)
        spec = pb.RolloutSpec(runbooks=[runbook], key_limits=[limit], wait_for_release=True)
        self.client.rollouts.CreateRollout(pb.CreateRolloutRequest(name="bios", nodes=nodes, spec=spec))

    def start(self, name):
        program = REPOSITORY / "sdk/python/examples/orchestrator.py"
        hooks = [f"--{action}=sh '{self.fleet.dir}/hook' {action} {{name}}" for action in ("drain", "uncordon")]
        state = f"--state-dir={self.fleet.dir}/drained"
        return self.fleet.spawn(name, [sys.executable, program, ",".join(self.fleet.urls), "bios", *hooks, state])

    def control(self, name):
        file = self.fleet.dir / name
        file.touch()
        return file

    def calls(self):
        return (self.fleet.dir / "calls").read_text().splitlines()

    def wait_for_calls(self, count):
        self.fleet.wait_until(lambda: len(self.calls()) >= count, f"{count} commands")

    def states(self):
        rollout = self.client.rollouts.GetRollout(pb.GetRolloutRequest(rollout="bios"))
        return {node.name: node.state for node in rollout.status.nodes}

    def drift(self):
        (model,) = self.client.firmware.GetFleetFirmware(GetFleetFirmwareRequest()).models
        return {group.drift: set(group.nodes) for group in model.groups}
