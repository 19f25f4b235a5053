"""Sequences of steps, their text form, and shrinking.

    deploy root=large; swap-bmcs; rebuild node=b via=rest

Every option has a default and every action establishes its own preconditions, so a sequence stays
meaningful when steps or options are removed.
"""

from collections.abc import Callable
from dataclasses import dataclass, field


@dataclass(frozen=True)
class Step:
    action: str
    options: dict[str, str] = field(default_factory=dict)

    def __getitem__(self, key: str) -> str:
        return self.options.get(key, "")

    def __str__(self) -> str:
        return " ".join([self.action, *(f"{key}={value}" for key, value in self.options.items())])

    def without(self, key: str) -> "Step":
        return Step(self.action, {other: value for other, value in self.options.items() if other != key})


def parse(text: str) -> list[Step]:
    steps = filter(None, map(str.split, text.split(";")))
    return [Step(action, dict(word.partition("=")[::2] for word in words)) for action, *words in steps]


def render(steps: list[Step]) -> str:
    return "; ".join(map(str, steps))


def shrink(steps: list[Step], fails: Callable[[list[Step]], bool]) -> list[Step]:
    """Removes steps and then options, as long as the sequence still fails.

    An attempt takes seconds, which is too slow for the hundreds that Hypothesis's shrinker makes.
    """
    for length in 2, 4, 8:
        if length < len(steps) and fails(steps[-length:]):
            steps = steps[-length:]
    for width in 3, 1:
        index = 0
        while index + width <= len(steps) and width < len(steps):
            if fails(shorter := steps[:index] + steps[index + width :]):
                steps = shorter
            else:
                index += width
    if fails(plain := [Step(step.action) for step in steps]):
        return plain
    for index in range(len(steps)):
        for key in steps[index].options:
            if fails(simpler := [*steps[:index], steps[index].without(key), *steps[index + 1 :]]):
                steps = simpler
    return steps
