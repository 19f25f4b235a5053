"""Runs a sequence, and shrinks one that violates a rule."""

import time
from collections.abc import Collection
from dataclasses import dataclass

from tests.testbed.cluster import Cluster

from . import power_sync
from .actions import ACTIONS
from .equipment import Equipment
from .oracle import Violation
from .session import Session, start
from .steps import Step, render, shrink
from .world import Tally, World


@dataclass(frozen=True)
class Counterexample:
    steps: list[Step]
    violation: Violation
    trace: list[str]


def run(steps: list[Step], actions: Collection[str], tally: Tally, prints: bool = True) -> Counterexample | None:
    """Runs a sequence on a new cluster, so that its outcome depends on no other sequence."""
    lines, began = [], time.monotonic()

    def trace(line: str) -> None:
        lines.append(f"{time.monotonic() - began:6.1f} {line}")
        if prints:
            print(lines[-1])

    with Cluster(conductors=2) as cluster:
        start(cluster, equipment := Equipment.of(steps))
        world = World(Session(cluster, trace), equipment, actions, tally)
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
        except Exception as error:
            error.add_note(f"in the sequence `{render(steps)}`")
            raise
    return None


def minimize(found: Counterexample, actions: Collection[str], minutes: float) -> Counterexample:
    deadline, tried = time.monotonic() + 60 * minutes, {render(found.steps)}

    def fails(steps: list[Step]) -> bool:
        nonlocal found
        if time.monotonic() >= deadline or render(steps) in tried:
            return False
        tried.add(render(steps))
        other = run(steps, actions, Tally(), prints=False)
        if other and other.violation.kind == found.violation.kind:
            found = other
        return other is found

    shrink(found.steps, fails)
    return found
