"""The violations that are known and accepted. The oracle knows nothing of them, and none loses or exposes data."""

from collections.abc import Sequence
from typing import NamedTuple

from .oracle import Rule, Violation
from .steps import Step


class Expected(NamedTuple):
    name: str
    # A minimal sequence that shows it.
    sequence: str
    kind: tuple[Rule, str]
    # The actions without which it cannot occur.
    actions: set[str]


EXPECTED = [
    # Once a BMC without an identity is accepted, nothing can show that its address leads to another such BMC.
    Expected(
        "accepted-bmc-without-identity",
        "deploy node=b; hide-identity; accept-machine; hide-identity node=b; swap-bmcs; power-off",
        (Rule.ORDERED, "power was cut"),
        {"hide-identity", "accept-machine", "swap-bmcs"},
    ),
    Expected(
        "forced-sync-with-idle-agent",
        "equip sync=force; fast-track; inspect; press-button",
        (Rule.SYNCED, "the machine was not switched back"),
        {"fast-track", "press-button"},
    ),
    Expected(
        "no-sync-after-failed-adoption",
        "equip sync=record; swap-bmcs; adopt; swap-bmcs; press-button",
        (Rule.SYNCED, "the record is wrong"),
        {"adopt", "press-button"},
    ),
]


def explanation(steps: Sequence[Step], violation: Violation) -> str | None:
    """The name of the expected failure that explains the violation of a minimal sequence."""
    actions = {step.action for step in steps}
    return next((it.name for it in EXPECTED if it.kind == violation.kind and it.actions <= actions), None)
