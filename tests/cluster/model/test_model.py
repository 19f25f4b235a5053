"""Searches for sequences of orders and events after which a disk, a running system or a tenant's network is harmed.

To replay a sequence, and see each request and outcome:

    scripts/test python tests/cluster/model -s -k test_replay --replay='rollout verb=deploy; swap-bmcs; resume'
"""

import random
import time
from itertools import count
from pathlib import Path

import pytest

from .expected import EXPECTED, explanation
from .generate import sequence
from .runs import minimize, run
from .steps import parse, render
from .world import Tally

OUTCOMES = "succeeded", "failed", "refused"


def pytest_generate_tests(metafunc):
    options = metafunc.config.option
    if "steps" in metafunc.fixturenames:
        lines = Path(__file__).with_name("regressions.txt").read_text().splitlines()
        regressions = filter(None, (parse(line.partition("#")[0]) for line in lines))
        allowed = [steps for steps in regressions if {step.action for step in steps} <= set(actions(options))]
        metafunc.parametrize("steps", options.replay or allowed, ids=render)
    if "seed" in metafunc.fixturenames:
        first = 1 if options.seed is None else options.seed
        metafunc.parametrize("seed", range(first, first + options.seeds))


def actions(options):
    return [action for action in options.actions if action not in options.without_actions]


@pytest.fixture(scope="module")
def tally(pytestconfig):
    """Counts the outcomes, preparatory orders included. The run fails if too few actions have succeeded."""
    yield (tally := Tally())
    if pytestconfig.option.replay:
        return
    drawn, columns = actions(pytestconfig.option), ("drawn", *OUTCOMES)
    print(f"\n{'action':16}", *(f"{column:>9}" for column in columns))
    for action in drawn:
        print(f"{action:16}", *(f"{tally[action, column]:9}" for column in columns))
    attempts = {action: sum(tally[action, outcome] for outcome in OUTCOMES) for action in drawn}
    never_succeeded = [action for action in drawn if attempts[action] >= 10 and not tally[action, "succeeded"]]
    assert not never_succeeded
    writes = {"deploy", "rebuild"}.intersection(drawn)
    if writes and sum(tally[action, "drawn"] for action in drawn) >= 50:
        deployed, tried = sum(tally[it, "succeeded"] for it in writes), sum(attempts[it] for it in writes)
        assert 3 * deployed > tried, "at most a third of the deployments have succeeded"


def check_rules(steps, options, tally):
    print(render(steps))
    if found := run(steps, actions(options), tally):
        minutes = (0 if options.replay else 5) if options.shrink_minutes is None else options.shrink_minutes
        found = minimize(found, actions(options), minutes)
        if name := explanation(found.steps, found.violation):
            pytest.xfail(name)
        # Of the action set, only `release` affects how a sequence runs.
        without = "" if "release" in actions(options) else " --without-actions=release"
        replay = f"scripts/test python tests/cluster/model -k test_replay{without} --replay='{render(found.steps)}'"
        pytest.fail("\n".join([str(found.violation), replay, *found.trace]), pytrace=False)


@pytest.mark.full(shard=4)
def test_replay(steps, pytestconfig, tally):
    """Runs the regressions, or else the sequences of `--replay`."""
    check_rules(steps, pytestconfig.option, tally)


@pytest.mark.full(shard=4)
def test_seed(seed, pytestconfig, tally):
    check_rules(sequence(seed, actions(pytestconfig.option)), pytestconfig.option, tally)


@pytest.mark.full(shard=4)
@pytest.mark.parametrize("expected", EXPECTED, ids=lambda it: it.name)
def test_expected_failure(expected, pytestconfig):
    found = run(parse(expected.sequence), actions(pytestconfig.option), Tally())
    assert found, "it no longer occurs; move its sequence to regressions.txt"
    assert (render(found.steps), found.violation.kind) == (expected.sequence, expected.kind), found.violation
    pytest.xfail(expected.name)


@pytest.mark.full(shard=5)
# `--minutes` determines the duration, and each wait within a sequence has a limit.
@pytest.mark.timeout(0)
def test_new_seeds(pytestconfig, tally, subtests):
    """Runs consecutive seeds for `--minutes`, by default 30."""
    options = pytestconfig.option
    deadline = time.monotonic() + 60 * (options.minutes or 30)
    for seed in count(random.randrange(10**9) if options.seed is None else options.seed):
        if time.monotonic() > deadline:
            break
        with subtests.test(seed=seed):
            check_rules(sequence(seed, actions(options)), options, tally)
