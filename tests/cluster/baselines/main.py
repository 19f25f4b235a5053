"""Runs the cases whose names contain an argument, or all. Each has its own cluster and machines."""

import sys
from collections.abc import Callable
from functools import wraps
from importlib.metadata import version
from itertools import groupby

from ironic.counting_bmc import Request
from tests.testbed import namespace, web
from tests.testbed.checks import check, check_contains, run_checks

from .lab import BASELINE, DEFAULT, IMAGE, OLD, WANTED, Lab, check_equal
from .machine import RESET, UPDATE, Machine
from .vendors import cases as vendors
from .vendors.table import restart_table

CASES: list[Callable[[None], None]] = []


def case(body: Callable[[Lab], None]) -> None:
    @wraps(body)
    def run(_: None) -> None:
        with Lab() as lab:
            body(lab)
            lab.check_servers()

    CASES.append(run)


@case
def refresh_records_only_changes(lab: Lab) -> None:
    changed = [lab.add(f"r1-{state}", state, OLD, WANTED).name for state in ("available", "active", "observed")]
    lab.add("r2-current", "active", BASELINE, WANTED)
    lab.add("r2-setting", "active", BASELINE, DEFAULT)
    lab.add("r2-unreadable", "active", "", WANTED)
    lab.launch()
    for name in changed:
        lab.machines[name].update_by_hand()
    lab.check_drift(equal=["r2-current"], different=[*changed, "r2-setting"], unknown=["r2-unreadable"])
    check_contains(lab.cli("firmware", "status"), f"bios is {OLD}, not {BASELINE}", "`firmware status`")

    for expected in changed, []:
        before = {name: (lab.json("node", "history", name), it.reading_count()) for name, it in lab.machines.items()}
        reported = [it["node"] for it in lab.json("firmware", "refresh", *lab.machines) if it["changed"]]
        check_equal(sorted(reported), sorted(expected), "changed nodes")
        for name, (events, readings) in before.items():
            check(lab.machines[name].reading_count() > readings, f"{name} was not read")
            check_equal(lab.json("node", "history", name) != events, name in expected, f"a new event of {name}")
        lab.check_drift(equal=[*changed, "r2-current"], different=["r2-setting"], unknown=["r2-unreadable"])
    check_equal(lab.journal, [], "machines with requests other than GET")


@case
def timer_records_only_changes(lab: Lab) -> None:
    changed = [lab.add(f"r1-{state}", state, BASELINE, WANTED).name for state in ("available", "active", "observed")]
    same = lab.add("r2-same", "active", BASELINE, WANTED)
    lab.launch()
    for name in changed:
        lab.machines[name].update_by_hand()
    lab.check_drift(equal=[*changed, same.name])
    events, readings = lab.json("node", "history", same.name), same.reading_count()

    lab.cli("cluster", "settings", "firmware.read_interval_minutes=1")
    lab.wait_until(lambda: lab.selected("drift=different") == sorted(changed), "the timer to find the changes")
    lab.wait_until(lambda: same.reading_count() > readings, "the timer to read the unchanged machine")
    # A refresh joins a reading in progress, so it returns after the timer's has ended.
    lab.cli("firmware", "refresh", same.name)
    check_equal(lab.json("node", "history", same.name), events, "the events of the unchanged node")
    lab.check_drift(equal=[same.name], different=changed)
    check_equal(lab.journal, [], "machines with requests other than GET")


@case
def rollout_survives_kill_during_restart(lab: Lab) -> None:
    """The update is in a checkpoint, and the conductor has powered the machine off."""
    roll_out_with_kill(lab, "active", RESET)


@case
def rollout_survives_kill_before_checkpoint(lab: Lab) -> None:
    """The BMC has installed the image, and the conductor never gets the response."""
    roll_out_with_kill(lab, "available", UPDATE)


def roll_out_with_kill(lab: Lab, state: str, action: str) -> None:
    """Kills the leader and the conductor of a node in `state`, once its BMC has executed `action`."""
    lab.add("r1-canary", "available")
    # Its setting is right, so only the update restarts it.
    victim = lab.add("r1-victim", state, OLD, WANTED)
    # Without the limit, this one would start together with the victim.
    lab.add("r1-next", "active")
    lab.add("r2-active", "active")
    lab.add("r2-available", "available")
    lab.add("r2-setting", "active", BASELINE, DEFAULT)
    drifted = list(lab.machines)
    updated = drifted[:-1]
    current = [lab.add(f"r2-current-{it}", it, BASELINE, WANTED).name for it in ("available", "active")]
    lab.launch()
    lab.check_drift(equal=current, different=drifted)

    held, released = victim.hold(action)
    lab.roll_out("first", "--max-per=extra.rack=1")
    lab.wait_until(held.is_set, f"{action} at {victim.name}")
    lab.wait_until(lambda: "r2-active" in lab.journal, "the other rack to start meanwhile")
    check_equal(victim.state()[0], BASELINE, "the version at the kill")
    lab.crash(victim.name)
    released.set()
    outcome = lab.outcome("first")

    for name, machine in lab.machines.items():
        changes, power = machine.changes(), "On" if lab.states[name] == "active" else "Off"
        check_equal(changes.count(UPDATE), int(name in updated), f"updates of {name} in {changes}")
        check(name not in updated or RESET in changes[changes.index(UPDATE) :], f"{name} was not restarted")
        check_equal(machine.state(), (BASELINE, WANTED, power), f"the machine {name}")
        check_equal(lab.state(name), lab.states[name], f"the state of {name}")
    nodes = dict.fromkeys(drifted, "succeeded") | dict.fromkeys(current, "skipped")
    check_equal(outcome, ("completed", nodes), "the first rollout")
    check_equal(set(lab.journal), set(drifted), "machines with requests other than GET")
    check_equal(turns(lab.journal).count("r1-canary"), 1, f"turns of the canary in {turns(lab.journal)}")
    check_equal(lab.journal[0], "r1-canary", "the first machine")
    for rack in "r1", "r2":
        order = turns([name for name in lab.journal if name.startswith(rack)])
        check(len(order) == len(set(order)), f"machines of {rack} were in progress together: {order}")
    lab.check_drift(equal=list(lab.machines))

    lab.journal.clear()
    lab.roll_out("second", "--max-per=extra.rack=1", "--wait")
    check_equal(lab.outcome("second"), ("completed", dict.fromkeys(lab.machines, "skipped")), "the second rollout")
    check_equal(lab.journal, [], "machines that the second rollout has changed")


def turns(journal: list[str]) -> list[str]:
    """Merges each machine's consecutive requests. A machine appears twice if another came in between."""
    return [name for name, _ in groupby(journal)]


@case
def update_is_not_repeated_after_lost_response(lab: Lab) -> None:
    machine = lab.add("r1-canary", "active", OLD, WANTED)
    lab.launch()

    def disconnect(request: Request) -> None:
        if request.path.endswith(UPDATE) and machine.changes().count(UPDATE) == 1:
            raise ConnectionAbortedError

    machine.before_response = disconnect
    lab.roll_out("first")
    outcome = lab.outcome("first")
    check_equal(machine.changes().count(UPDATE), 1, f"updates in {machine.changes()}")
    check_equal(machine.changes()[-1], RESET, "the last change")
    check_equal(machine.state(), (BASELINE, WANTED, "On"), "the machine")
    check_equal(outcome, ("completed", {machine.name: "succeeded"}), "the rollout")


@case
def update_names_the_only_system_after_refusal(lab: Lab) -> None:
    machine = lab.add("r1-canary", "active", OLD, WANTED)
    machine.emulator_port = machine.start_emulator(OLD, WANTED, is_on=True, is_alone=True)
    lab.launch()
    lab.roll_out("first", "--wait")
    check_equal([it.status for it in machine.requests if it.path.endswith(UPDATE)], [400, 204], "the responses")
    check_equal(machine.state(), (BASELINE, WANTED, "On"), "the machine")


@case
def canary_with_another_version_stops_rollout(lab: Lab) -> None:
    canary = add_fleet(lab, "0.5.0")
    lab.launch()
    check_stops(lab, canary, f"bios has version `0.6.0`, not `{BASELINE}`")


@case
def canary_that_loses_its_version_stops_rollout(lab: Lab) -> None:
    canary = add_fleet(lab, OLD)
    versionless = canary.start_emulator("", DEFAULT, is_on=True)
    lab.launch()
    lab.wait_until(lambda: web.is_listening(versionless), "the emulator without a version")

    def hide_version(request: Request) -> None:
        if request.path.endswith(UPDATE):
            canary.emulator_port = versionless

    canary.before_response = hide_version
    check_stops(lab, canary, f"bios has version (empty), not `{BASELINE}`")


@case
def canary_with_unverified_update_stops_rollout(lab: Lab) -> None:
    """The step succeeds as `not verified`, because the BMC lists no such component."""
    canary = add_fleet(lab, OLD)
    lab.launch({"component": "nic", "url": IMAGE["url"]})
    check_stops(lab, canary, "not verified")


def add_fleet(lab: Lab, canary_version: str) -> Machine:
    canary = lab.add("r1-canary", "active", canary_version)
    lab.add("r1-other", "available")
    lab.add("r2-other", "active")
    return canary


def check_stops(lab: Lab, canary: Machine, cause: str) -> None:
    # Only the canary may hold the others back: there is no limit for racks or for failures.
    lab.roll_out("bad", "--max-failed=100")
    nodes = dict.fromkeys(lab.machines, "pending") | {canary.name: "failed"}
    check_equal(lab.outcome("bad"), ("stopped", nodes), "the rollout")
    check_contains(lab.rollout("bad")["reason"], cause, "the reason")
    check_equal(canary.changes().count(UPDATE), 1, "updates of the canary")
    check_equal(set(lab.journal), {canary.name}, "machines with requests other than GET")


if __name__ == "__main__":
    chosen = [it for it in CASES + vendors.CASES if any(word in it.__name__ for word in sys.argv[1:] or [""])]
    check(chosen, "no case has such a name")
    print(f"sushy-tools {version('sushy-tools')}")
    namespace.enter()
    try:
        run_checks(chosen, None)
    finally:
        if vendors.FINISHED:
            print(restart_table(vendors.FINISHED))
