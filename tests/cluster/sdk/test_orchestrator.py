"""The example orchestrator with a rollout of a firmware baseline, and the fleet's drift."""

import json

import pytest

from bessemer import Client
from bessemer.v1 import rollout_pb2 as pb
from bessemer.v1.firmware_pb2 import GetFleetFirmwareRequest, RefreshFirmwareRequest
from tests.testbed.cluster import REPOSITORY, Cluster
from tests.testbed.processes import kill

from . import PYTHON
from .clients import SECONDS
from .fleet import available_node

pytestmark = pytest.mark.full(shard=4)

RUNBOOK = "CUSTOM_BASELINE"

# Logs its arguments, ACTION and NODE. The files `hold-ACTION-NODE` and `fail-ACTION-NODE` control it.
HOOK = """
cd "$(dirname "$0")"
echo "$1 $2" >>calls
while [ -e "hold-$1-$2" ]; do sleep 0.05; done
[ ! -e "fail-$1-$2" ]
"""


@pytest.fixture
def rack():
    with Cluster(tls=False) as cluster, Client(cluster.member_urls(), timeout=SECONDS) as client:
        cluster.start_all()
        yield Rack(cluster, client)


class Rack:
    """Nodes that a rollout updates, and the hook that drains them."""

    def __init__(self, cluster, client):
        self.cluster, self.client = cluster, client
        (self.cluster.dir / "hook").write_text(HOOK)
        (self.cluster.dir / "calls").touch()
        self.create_runbook(RUNBOOK, "ProcTurboMode")

    def add_nodes(self, count):
        names = [available_node(self.client, rack="r1").metadata.name for _ in range(count)]
        self.cluster.cli("node", "set", *names, "--trait", RUNBOOK)
        return names

    def create_runbook(self, name, setting):
        steps = [{"step": "bios.apply_configuration", "args": {"settings": [{"name": setting, "value": "Disabled"}]}}]
        self.cluster.cli("runbook", "create", name, "--trait", RUNBOOK, "--steps", json.dumps(steps))

    def create_rollout(self, nodes, runbook=RUNBOOK):
        limit = pb.KeyLimit(key="extra.rack", max=1)
        spec = pb.RolloutSpec(runbooks=[runbook], key_limits=[limit], wait_for_release=True)
        self.client.rollouts.CreateRollout(pb.CreateRolloutRequest(name="bios", nodes=nodes, spec=spec))

    def start(self, name):
        program = REPOSITORY / "sdk/python/examples/orchestrator.py"
        hooks = [f"--{action}=sh '{self.cluster.dir}/hook' {action} {{name}}" for action in ("drain", "uncordon")]
        state = f"--state-dir={self.cluster.dir}/drained"
        return self.cluster.spawn(name, [*PYTHON, program, ",".join(self.cluster.member_urls()), "bios", *hooks, state])

    def control(self, name):
        file = self.cluster.dir / name
        file.touch()
        return file

    def calls(self):
        return (self.cluster.dir / "calls").read_text().splitlines()

    def wait_for_calls(self, count):
        self.cluster.wait_until(lambda: len(self.calls()) >= count, f"{count} commands")

    def states(self):
        rollout = self.client.rollouts.GetRollout(pb.GetRolloutRequest(rollout="bios"))
        return {node.name: node.state for node in rollout.status.nodes}

    def drift(self):
        (model,) = self.client.firmware.GetFleetFirmware(GetFleetFirmwareRequest()).models
        return {group.drift: set(group.nodes) for group in model.groups}


def test_orchestrator_drains_one_node_of_a_rack_at_a_time_across_a_restart(rack):
    first, second, undrainable, excluded = nodes = rack.add_nodes(4)
    rack.cluster.cli("cluster", "settings", f"firmware.baselines={RUNBOOK}")
    assert rack.drift() == {"unknown": set(nodes)}
    for node in nodes:
        assert rack.client.firmware.RefreshFirmware(RefreshFirmwareRequest(node=node)).changed
    assert rack.drift() == {"different": set(nodes)}

    rack.create_rollout(nodes)
    rack.client.rollouts.SkipRolloutNode(pb.RolloutNodeRequest(rollout="bios", node=excluded))
    rack.control(f"fail-drain-{undrainable}")
    hold = rack.control(f"hold-drain-{first}")
    process = rack.start("killed")
    rack.wait_for_calls(1)
    assert rack.states()[first] == "waiting"
    kill(process)
    # The node has its turn while no orchestrator runs.
    hold.unlink()
    rack.client.rollouts.ReleaseRolloutNode(pb.RolloutNodeRequest(rollout="bios", node=first))
    rack.cluster.wait_until(lambda: rack.states()[second] == "waiting", "the second node's turn")

    assert rack.start("restarted").wait(SECONDS) == 0
    expected = [f"{action} {node}" for node in (first, second, undrainable) for action in ("drain", "uncordon")]
    assert rack.calls() == expected
    assert rack.drift() == {"equal": {first, second}, "different": {undrainable, excluded}}
    assert rack.start("late").wait(SECONDS) == 0
    assert rack.calls() == expected


def test_abort_uncordons_a_node_that_has_not_started_but_not_a_failed_one(rack):
    failing, draining = rack.add_nodes(2)
    rack.create_runbook("CUSTOM_BROKEN", "NoSuchSetting")
    rack.create_rollout([failing, draining], "CUSTOM_BROKEN")
    hold = rack.control(f"hold-drain-{draining}")
    process = rack.start("orchestrator")
    rack.cluster.wait_until(lambda: rack.states()[failing] == "failed", "the canary to fail")
    rack.cluster.cli("rollout", "skip", "bios", failing)
    rack.cluster.cli("rollout", "resume", "bios")
    rack.wait_for_calls(2)
    rack.cluster.cli("rollout", "abort", "bios")
    hold.unlink()

    assert process.wait(SECONDS) == 1
    assert rack.calls() == [f"drain {failing}", f"drain {draining}", f"uncordon {draining}"]
    assert f"{failing} has failed" in rack.cluster.log("orchestrator")


def test_failed_uncordon_is_retried_before_the_next_drain(rack):
    first, second = rack.add_nodes(2)
    rack.create_rollout([first, second])
    failure = rack.control(f"fail-uncordon-{first}")
    process = rack.start("orchestrator")
    rack.wait_for_calls(3)
    assert set(rack.calls()) == {f"drain {first}", f"uncordon {first}"}
    failure.unlink()
    assert process.wait(SECONDS) == 0
    assert rack.calls()[-2:] == [f"drain {second}", f"uncordon {second}"]
