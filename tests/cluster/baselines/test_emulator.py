"""Drift and rollouts on sushy-tools. Each test has its own cluster and machines."""

from itertools import groupby

import pytest

from tests.testbed import web
from tests.testbed.cluster import Cluster

from .machine import RESET, UPDATE
from .racks import BASELINE, DEFAULT, IMAGE, OLD, WANTED, Racks

pytestmark = pytest.mark.full(shard=7)


@pytest.fixture
def racks():
    with Cluster(members=3, conductors=2) as cluster:
        yield Racks(cluster)
        cluster.check_servers()


def test_refresh_records_only_changes(racks):
    changed = [racks.add(f"r1-{state}", state, OLD, WANTED).name for state in ("available", "active", "observed")]
    racks.add("r2-current", "active", BASELINE, WANTED)
    racks.add("r2-setting", "active", BASELINE, DEFAULT)
    racks.add("r2-unreadable", "active", "", WANTED)
    racks.launch()
    for name in changed:
        racks.machines[name].update_by_hand()
    racks.check_drift(equal=["r2-current"], different=[*changed, "r2-setting"], unknown=["r2-unreadable"])
    assert f"bios is {OLD}, not {BASELINE}" in racks.cluster.cli("firmware", "status")

    for expected in changed, []:
        before = {
            name: (racks.cluster.json("node", "history", name), it.reading_count())
            for name, it in racks.machines.items()
        }
        reported = [it["node"] for it in racks.cluster.json("firmware", "refresh", *racks.machines) if it["changed"]]
        assert sorted(reported) == sorted(expected)
        for name, (events, readings) in before.items():
            assert racks.machines[name].reading_count() > readings, f"{name} was not read"
            assert (racks.cluster.json("node", "history", name) != events) == (name in expected), (
                f"a new event of {name}"
            )
        racks.check_drift(equal=[*changed, "r2-current"], different=["r2-setting"], unknown=["r2-unreadable"])
    assert racks.journal == [], "machines with requests other than GET"


def test_timer_records_only_changes(racks):
    changed = [racks.add(f"r1-{state}", state, BASELINE, WANTED).name for state in ("available", "active", "observed")]
    same = racks.add("r2-same", "active", BASELINE, WANTED)
    racks.launch()
    for name in changed:
        racks.machines[name].update_by_hand()
    racks.check_drift(equal=[*changed, same.name])
    events, readings = racks.cluster.json("node", "history", same.name), same.reading_count()

    racks.cluster.cli("cluster", "settings", "firmware.read_interval_minutes=1")
    racks.cluster.wait_until(
        lambda: racks.selected("drift=different") == sorted(changed), "the timer to find the changes"
    )
    racks.cluster.wait_until(lambda: same.reading_count() > readings, "the timer to read the unchanged machine")
    # A refresh joins a reading in progress, so it returns after the timer's has ended.
    racks.cluster.cli("firmware", "refresh", same.name)
    assert racks.cluster.json("node", "history", same.name) == events
    racks.check_drift(equal=[same.name], different=changed)
    assert racks.journal == [], "machines with requests other than GET"


@pytest.mark.parametrize(
    ("state", "action"),
    [
        # The update is in a checkpoint, and the conductor has powered the machine off.
        pytest.param("active", RESET, id="during_restart"),
        # The BMC has installed the image, and the conductor never gets the response.
        pytest.param("available", UPDATE, id="before_checkpoint"),
    ],
)
def test_rollout_survives_kill(racks, state, action):
    """Kills the leader and the conductor of a node in `state`, once its BMC has executed `action`."""
    racks.add("r1-canary", "available")
    # Its setting is right, so only the update restarts it.
    victim = racks.add("r1-victim", state, OLD, WANTED)
    # Without the limit, this one would start together with the victim.
    racks.add("r1-next", "active")
    racks.add("r2-active", "active")
    racks.add("r2-available", "available")
    racks.add("r2-setting", "active", BASELINE, DEFAULT)
    drifted = list(racks.machines)
    updated = drifted[:-1]
    current = [racks.add(f"r2-current-{it}", it, BASELINE, WANTED).name for it in ("available", "active")]
    racks.launch()
    racks.check_drift(equal=current, different=drifted)

    held, released = victim.hold(action)
    racks.roll_out("first", "--max-per=extra.rack=1")
    racks.cluster.wait_until(held.is_set, f"{action} at {victim.name}")
    racks.cluster.wait_until(lambda: "r2-active" in racks.journal, "the other rack to start meanwhile")
    assert victim.state()[0] == BASELINE
    racks.crash(victim.name)
    released.set()
    outcome = racks.outcome("first")

    for name, machine in racks.machines.items():
        changes, power = machine.changes(), "On" if racks.states[name] == "active" else "Off"
        assert changes.count(UPDATE) == int(name in updated), f"updates of {name} in {changes}"
        assert name not in updated or RESET in changes[changes.index(UPDATE) :], f"{name} was not restarted"
        assert machine.state() == (BASELINE, WANTED, power), f"the machine {name}"
        assert racks.cluster.state(name) == racks.states[name], f"the state of {name}"
    nodes = dict.fromkeys(drifted, "succeeded") | dict.fromkeys(current, "skipped")
    assert outcome == ("completed", nodes)
    assert set(racks.journal) == set(drifted), "machines with requests other than GET"
    assert turns(racks.journal).count("r1-canary") == 1, f"turns of the canary in {turns(racks.journal)}"
    assert racks.journal[0] == "r1-canary"
    for rack in "r1", "r2":
        order = turns([name for name in racks.journal if name.startswith(rack)])
        assert len(order) == len(set(order)), f"machines of {rack} were in progress together: {order}"
    racks.check_drift(equal=list(racks.machines))

    racks.journal.clear()
    racks.roll_out("second", "--max-per=extra.rack=1", "--wait")
    assert racks.outcome("second") == ("completed", dict.fromkeys(racks.machines, "skipped"))
    assert racks.journal == [], "machines that the second rollout has changed"


def turns(journal):
    """Merges each machine's consecutive requests. A machine appears twice if another came in between."""
    return [name for name, _ in groupby(journal)]


def test_update_is_not_repeated_after_lost_response(racks):
    machine = racks.add("r1-canary", "active", OLD, WANTED)
    racks.launch()

    def disconnect(request):
        if request.path.endswith(UPDATE) and machine.changes().count(UPDATE) == 1:
            raise ConnectionAbortedError

    machine.before_response = disconnect
    racks.roll_out("first")
    outcome = racks.outcome("first")
    assert machine.changes().count(UPDATE) == 1, f"updates in {machine.changes()}"
    assert machine.changes()[-1] == RESET
    assert machine.state() == (BASELINE, WANTED, "On")
    assert outcome == ("completed", {machine.name: "succeeded"})


def test_update_names_the_only_system_after_refusal(racks):
    machine = racks.add("r1-canary", "active", OLD, WANTED)
    machine.emulator_port = machine.start_emulator(OLD, WANTED, is_on=True, is_alone=True)
    racks.launch()
    racks.roll_out("first", "--wait")
    assert [it.status for it in machine.requests if it.path.endswith(UPDATE)] == [400, 204]
    assert machine.state() == (BASELINE, WANTED, "On")


def test_canary_with_another_version_stops_rollout(racks):
    canary = add_fleet(racks, "0.5.0")
    racks.launch()
    check_stops(racks, canary, f"bios has version `0.6.0`, not `{BASELINE}`")


def test_canary_that_loses_its_version_stops_rollout(racks):
    canary = add_fleet(racks, OLD)
    versionless = canary.start_emulator("", DEFAULT, is_on=True)
    racks.launch()
    racks.cluster.wait_until(lambda: web.is_listening(versionless), "the emulator without a version")

    def hide_version(request):
        if request.path.endswith(UPDATE):
            canary.emulator_port = versionless

    canary.before_response = hide_version
    check_stops(racks, canary, f"bios has version (empty), not `{BASELINE}`")


def test_canary_with_unverified_update_stops_rollout(racks):
    """The step succeeds as `not verified`, because the BMC lists no such component."""
    canary = add_fleet(racks, OLD)
    racks.launch({"component": "nic", "url": IMAGE["url"]})
    check_stops(racks, canary, "not verified")


def add_fleet(racks, canary_version):
    canary = racks.add("r1-canary", "active", canary_version)
    racks.add("r1-other", "available")
    racks.add("r2-other", "active")
    return canary


def check_stops(racks, canary, cause):
    # Only the canary may hold the others back: there is no limit for racks or for failures.
    racks.roll_out("bad", "--max-failed=100")
    nodes = dict.fromkeys(racks.machines, "pending") | {canary.name: "failed"}
    assert racks.outcome("bad") == ("stopped", nodes)
    assert cause in racks.rollout("bad")["reason"]
    assert canary.changes().count(UPDATE) == 1
    assert set(racks.journal) == {canary.name}, "machines with requests other than GET"
