"""Covers firmware baselines, rollouts of runbooks, and the release and skipping of their nodes."""

import json
from pathlib import Path

from behaviour.lab import Lab

EXAMPLES = Path(__file__).parent / "examples"
ALL = "a1 a2 b1 b2"
DRIFT = ["models.groups.drift", "models.groups.nodes", "models.versions"]
TURNS = ["status.state", "status.nodes.name", "status.nodes.state"]


def start(lab: Lab) -> None:
    """Provides two racks of two nodes, and a runbook from which they all differ."""
    lab.start_all()
    for name in ALL.split():
        lab.add_nodes(name, options=f"--extra rack={name[0]} --trait CUSTOM_BASELINE")
    # A simulated machine fetches nothing, and takes its version from the URL.
    image = {"component": "BIOS", "version": "2.4", "url": "http://127.0.0.1:1/bios/2.4"}
    steps = lab.write("steps.json", json.dumps([{"step": "firmware.update", "args": {"settings": [image]}}]))
    lab.prepare(f"runbook create CUSTOM_BASELINE --steps {steps}")


def firmware_baselines(lab: Lab) -> None:
    start(lab)
    case = lab.case
    lab.prepare(f"node deploy a1 {lab.image('a.raw')} --wait")
    case("firmware status", output=DRIFT, note="no baseline")
    case("firmware status --runbook CUSTOM_BASELINE", output=DRIFT)
    case("firmware status --runbook CUSTOM_ABSENT")
    case("cluster settings firmware.baselines=CUSTOM_BASELINE")
    case("firmware refresh a1", "a1")
    case("firmware refresh absent")
    case("firmware status --select extra.rack=a", output=DRIFT)
    case("firmware refresh --select drift=unknown")
    case("node list --select drift=different", output=["metadata.name"], is_sorted=True)

    options = "--runbook CUSTOM_BASELINE --max-per extra.rack=1"
    case(f"rollout plan {ALL} {options}", output=TURNS)
    case(f"rollout apply {ALL} {options} --wait-for-release --name bios", ALL)
    case("rollout status bios", output=TURNS, note="the canary waits")
    case("rollout release bios absent")
    case("rollout release bios a1", "a1")
    case("rollout status bios", output=TURNS, note="one of each rack waits")
    case("rollout skip bios a1", note="succeeded")
    case("rollout skip bios b1 --reason busy", "b1", output=["state", "reason"])
    for name in ("a2", "b2"):
        case(f"rollout release bios {name}", name)
    case("rollout status bios --wait", ALL, output=TURNS)
    case("firmware status", output=DRIFT, note="one was skipped")
    case(f"rollout apply {ALL} {options} --name rest --wait", ALL, output=TURNS)
    case("rollout release rest b1", note="it does not wait for releases")


def example_orchestrator(lab: Lab) -> None:
    start(lab)
    lab.prepare(f"rollout apply {ALL} --runbook CUSTOM_BASELINE --max-in-flight 1 --wait-for-release --name bios")
    hooks = "--drain", "test {name} != b1", "--uncordon", "echo {name}", "--state-dir", "drained"
    finished = lab.run(lab.target.sdk / "python", EXAMPLES / "orchestrator.py", lab.url("api"), "bios", *hooks)
    result = {"exit": finished.returncode, "output": finished.stdout.split(), "log": finished.stderr[-1500:]}
    lab.record("orchestrator.py", result)
    lab.case("rollout status bios", ALL, output=TURNS)


PARTS = (firmware_baselines, example_orchestrator)
