"""The options of the model-based test."""

from argparse import ArgumentTypeError

import pytest

from .actions import ACTIONS, UNDRAWN_OPTIONS
from .steps import Step, parse


def pytest_addoption(parser: pytest.Parser) -> None:
    add = parser.getgroup("model-based test", f"model-based test, with the actions {', '.join(ACTIONS)}").addoption
    add("--replay", type=sequence, action="append", metavar="SEQUENCE", help="a sequence for test_replay; repeatable")
    add("--seeds", type=int, default=4, metavar="COUNT", help="the number of seeds of test_seed; default: 4")
    add("--actions", type=action_names, default=list(ACTIONS), metavar="ACTION,...", help="draw only these actions")
    add("--without-actions", type=action_names, default=[], metavar="ACTION,...", help="do not draw these actions")
    add("--shrink-minutes", type=float, help="the time limit for shrinking; default: 5, or 0 with --replay")


def action_names(text: str) -> list[str]:
    if unknown := set(text.split(",")) - set(ACTIONS):
        raise ArgumentTypeError(f"unknown actions: {', '.join(sorted(unknown))}")
    return text.split(",")


def sequence(text: str) -> list[Step]:
    for step in parse(text):
        action_names(step.action)
        options = ACTIONS[step.action].options | UNDRAWN_OPTIONS
        if any(value not in options.get(key, []) for key, value in step.options.items()):
            raise ArgumentTypeError(f"unknown option in `{step}`")
    return parse(text)
