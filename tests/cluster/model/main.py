"""Searches for sequences of orders and events after which a disk, a running system or a tenant's network is harmed."""

import argparse
import random
import sys
import time
from collections.abc import Collection, Iterator
from dataclasses import dataclass
from itertools import count
from pathlib import Path

from . import power_sync
from .actions import ACTIONS, UNDRAWN_OPTIONS
from .equipment import Equipment
from .generate import sequence
from .oracle import Violation
from .services import Services
from .steps import Step, parse, render, shrink
from .world import Tally, World

REGRESSIONS = Path(__file__).with_name("regressions.txt")
DEFAULT_COUNT = 4
OUTCOMES = "succeeded", "failed", "refused"


@dataclass(frozen=True)
class Counterexample:
    steps: list[Step]
    violation: Violation
    trace: list[str]


def run(steps: list[Step], actions: Collection[str], tally: Tally, verbose: bool = False) -> Counterexample | None:
    """Runs a sequence on a new cluster, so that its outcome depends on no other sequence."""
    lines, start = [], time.monotonic()

    def trace(line: str) -> None:
        lines.append(f"{time.monotonic() - start:6.1f} {line}")
        if verbose:
            print(lines[-1])

    with Services(trace, Equipment.of(steps)) as services:
        services.launch()
        world = World(services, actions, tally)
        try:
            for step in steps:
                world.position += 1
                trace(str(step))
                tally[step.action, "drawn"] += 1
                ACTIONS[step.action].perform(world, step)
                power_sync.settle(world)
                world.judge()
            world.proceed()
        except Violation as violation:
            return Counterexample(steps[: world.position], violation, lines)
        except Exception:
            print(*lines, sep="\n")
            raise
    return None


def minimize(found: Counterexample, actions: Collection[str], minutes: float) -> Counterexample:
    deadline, tried = time.monotonic() + 60 * minutes, {render(found.steps)}

    def fails(steps: list[Step]) -> bool:
        nonlocal found
        if time.monotonic() >= deadline or render(steps) in tried:
            return False
        tried.add(render(steps))
        other = run(steps, actions, Tally())
        if other and other.violation.kind == found.violation.kind:
            found = other
        return other is found

    shrink(found.steps, fails)
    return found


def sequences(options: argparse.Namespace, actions: Collection[str]) -> Iterator[tuple[str, list[Step]]]:
    if options.replay:
        yield from (("replay", steps) for steps in options.replay)
        return
    if options.seed is None and not options.minutes:
        for line in REGRESSIONS.read_text().splitlines():
            if (steps := parse(line.partition("#")[0])) and all(step.action in actions for step in steps):
                yield "regression", steps
    first = options.seed if options.seed is not None else random.randrange(10**9) if options.minutes else 1
    deadline = time.monotonic() + 60 * options.minutes
    for seed in count(first) if options.minutes else range(first, first + options.count):
        if options.minutes and time.monotonic() > deadline:
            return
        yield f"seed {seed}", sequence(seed, actions)


def report(tally: Tally, actions: Collection[str]) -> list[str]:
    """Prints the outcomes, preparatory orders included, and returns the signs of a vacuous run."""
    columns = "drawn", *OUTCOMES
    print(f"\n{'action':16}", *(f"{column:>9}" for column in columns))
    for action in actions:
        print(f"{action:16}", *(f"{tally[action, column]:9}" for column in columns))
    attempts = {action: sum(tally[action, outcome] for outcome in OUTCOMES) for action in actions}
    problems = [f"{name} never succeeded" for name in actions if attempts[name] >= 10 and not tally[name, "succeeded"]]
    writes = {"deploy", "rebuild"}.intersection(actions)
    is_long = sum(tally[action, "drawn"] for action in actions) >= 50
    if (
        is_long
        and writes
        and 3 * sum(tally[name, "succeeded"] for name in writes) <= sum(attempts[name] for name in writes)
    ):
        problems.append("at most a third of the deployments succeeded")
    return problems


def action_names(text: str) -> list[str]:
    if unknown := set(text.split(",")) - set(ACTIONS):
        raise argparse.ArgumentTypeError(f"unknown actions: {', '.join(sorted(unknown))}")
    return text.split(",")


def replayed_steps(text: str) -> list[Step]:
    for step in parse(text):
        action_names(step.action)
        options = ACTIONS[step.action].options | UNDRAWN_OPTIONS
        if any(value not in options.get(key, []) for key, value in step.options.items()):
            raise argparse.ArgumentTypeError(f"unknown option in `{step}`")
    return parse(text)


def main() -> int:
    parser = argparse.ArgumentParser("tests/cluster/model/run", description=__doc__, epilog=f"Actions: {', '.join(ACTIONS)}.")
    add = parser.add_argument
    add("--seed", type=int, help="first seed; default: the regressions and then 1, or a random one with --minutes")
    add("--count", type=int, default=DEFAULT_COUNT, help="number of seeds; default: %(default)s")
    add("--minutes", type=float, default=0, help="run seeds for this long instead")
    add("--replay", type=replayed_steps, action="append", metavar="SEQUENCE", help="run this sequence; repeatable")
    add("--only", type=action_names, default=list(ACTIONS), metavar="ACTION,...", help="draw only these actions")
    add("--without", type=action_names, default=[], metavar="ACTION,...", help="do not draw these actions")
    add("--shrink-minutes", type=float, help="time limit for shrinking; default: 5, or 0 with --replay")
    add("--keep-going", action="store_true", help="continue after a violation")
    add("--verbose", action="store_true", help="print each request and outcome")
    options = parser.parse_args()
    if options.shrink_minutes is None:
        options.shrink_minutes = 0 if options.replay else 5
    actions = [action for action in options.only if action not in options.without]

    tally, problems = Tally(), []
    for name, steps in sequences(options, actions):
        print(f"{name}: {render(steps)}")
        if found := run(steps, actions, tally, options.verbose):
            print(f"violation at step {len(found.steps)}: {found.violation.kind[1]}")
            found = minimize(found, actions, options.shrink_minutes)
            # Of the action set, only `release` affects how a sequence runs.
            without = "" if "release" in actions else " --without release"
            problems.append(f"{name}: {found.violation}\n{parser.prog}{without} --replay '{render(found.steps)}'")
            print(*found.trace, problems[-1], sep="\n")
            if not options.keep_going:
                break
    if not options.replay:
        vacuous = report(tally, actions)
        problems = problems or [f"vacuous run: {problem}" for problem in vacuous]
    print(*(f"\nFAILED: {problem}" for problem in problems), sep="\n", end="\n" if problems else "ok\n")
    return 1 if problems else 0


if __name__ == "__main__":
    sys.exit(main())
