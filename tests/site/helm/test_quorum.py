"""Upgrades and rollbacks while a member is down, starting from the chart of 0.2.0."""

import shlex
import time

import pytest

from tests.testbed.processes import output, run

from .control_plane import Json
from .images import OTHER_TAG
from .release import MINIMAL, Release, helm
from .released import released_chart
from .rollouts import check_rollout_waited

pytestmark = [pytest.mark.full(shard=15), pytest.mark.timeout(2 * 3600)]

CHANGE: Json = {"timing.electionTimeoutMilliseconds": 2500}


def test_quorum(site: Release) -> None:
    install_released_chart(site)
    repair_first_member(site)
    roll_back_wrong_key(site)
    site.uninstall()
    refuse_only_unsafe_rollouts(site)


def install_released_chart(site: Release) -> None:
    """Only the chart is old. Its pods run the working tree's programs."""
    site.values |= MINIMAL
    chart = released_chart("0.2.0", site.processes.dir)
    output(helm("install", site.values | {"image.tag": OTHER_TAG}, f"--namespace={site.namespace}", chart=chart))
    site.settle()


def repair_first_member(site: Release) -> None:
    """A taint keeps member 1 down until an upgrade tolerates it. Runs the commands Helm prints."""
    namespace = f"--namespace={site.namespace}"
    site.kubectl("taint", "nodes", "--all", "reserved:NoSchedule")
    site.delete("pod", "bessemer-api-1")
    site.wait(lambda: write(site) and site.is_ready("api-2") and site.is_ready("api-3"), "a quorum without member 1")

    refused = helm("upgrade", site.values | CHANGE, namespace)
    check_writes_continue(site, 2, 3)
    assert "Not ready: bessemer-api-1." in refused.stderr, f"the upgrade was not refused: {refused.stderr}"
    pause, replace, resume = (line for line in refused.stderr.splitlines() if line.startswith("  kubectl "))

    run(*shlex.split(pause))
    assert resume in output(helm("upgrade", site.values | CHANGE, namespace)), "the notes do not mention the pause"
    check_writes_continue(site, 2, 3)
    run("helm", "rollback", "bessemer", namespace)
    site.upgrade(CHANGE | {"tolerations": [{"key": "reserved", "operator": "Exists"}]}, wait=False)
    check_writes_continue(site, 2, 3)

    run(*shlex.split(replace))
    site.wait(lambda: site.is_ready("api-1"), "the repaired member")
    run(*shlex.split(resume))
    site.settle()
    site.wait(lambda: write(site), "a write after the rollout")
    check_rollout_waited(site, "api-3", "api-2")
    site.kubectl("taint", "nodes", "--all", "reserved-")


def roll_back_wrong_key(site: Release) -> None:
    namespace = f"--namespace={site.namespace}"
    output(helm("upgrade", site.values | {"api.config.wrong_key": 1}, namespace))
    site.wait(lambda: "wrong_key" in site.log("api-3") and write(site), "a quorum without member 3")
    run("helm", "rollback", "bessemer", namespace)
    check_writes_continue(site, 1, 2)
    site.settle()


def refuse_only_unsafe_rollouts(site: Release) -> None:
    """Sets the readiness of unscheduled pods. In `states`, + is ready, starting at member 1."""
    shrink = {"api.replicas": 3, "api.confirmResize": "5-to-3"}
    cases: list[tuple[str, Json, bool]] = [
        ("+", {}, True),
        ("+++", {}, True),
        ("-++", {}, False),
        ("+-+", {}, False),
        ("++-", {}, True),
        ("---", {}, True),
        ("-++", {"maintenance": True}, True),
        ("-++++", {}, True),
        ("-+++-", {}, True),
        ("-++-+", {}, False),
        ("+++--", shrink, True),
        ("-++++", shrink, False),
    ]
    site.values = MINIMAL | {f"{it}.nodeSelector": {"no": "node"} for it in ("api", "conductor", "imageCache")}
    for states, changes, is_allowed in cases:
        if site.values.get("api.replicas") != len(states):
            if "api.replicas" in site.values:
                site.uninstall()
            site.upgrade({"api.replicas": len(states)}, wait=False)
        for number, state in enumerate(states, 1):
            set_ready(site, number, state == "+")
        result = helm("upgrade", site.values | changes, f"--namespace={site.namespace}", "--dry-run=server")
        is_expected = result.returncode == 0 if is_allowed else "could lose the quorum" in result.stderr
        assert is_expected, f"{states} {changes}: {result.stderr or 'not refused'}"
    site.uninstall()


def set_ready(site: Release, number: int, is_ready: bool) -> None:
    path = f"namespaces/{site.namespace}/pods/bessemer-api-{number}/status"
    status = {"status": {"conditions": [{"type": "Ready", "status": str(is_ready)}]}}
    site.wait(lambda: site.api.call("PATCH", path, status), f"the pod of member {number}")


def write(site: Release) -> object:
    return site.rest("POST", "chassis", {})


def check_writes_continue(site: Release, *members: int) -> None:
    """For ten seconds, each write must succeed at once, and `members` must keep running."""
    containers = {number: site.container_id(f"api-{number}") for number in members}
    deadline = time.monotonic() + 10
    while time.monotonic() < deadline:
        write(site)
        for number, container in containers.items():
            is_running = container and site.container_id(f"api-{number}") == container
            assert is_running, f"member {number} was stopped, although the quorum needs it"
        time.sleep(0.2)
