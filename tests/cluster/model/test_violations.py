"""Minimal sequences in which the product violates a rule. The model has no exception for them.

So a new seed can find one of them again. Once the product is repaired, move the sequence to regressions.txt.
"""

import pytest

from .actions import ACTIONS
from .oracle import Rule, Violation
from .runs import run
from .steps import parse, render
from .world import Tally

pytestmark = pytest.mark.full(shard=4)


def known(reason):
    return pytest.mark.xfail(reason=reason, raises=Violation, strict=True)


def replay(sequence, rule, symptom):
    """Only this violation, at the last step, counts as the expected failure."""
    if found := run(parse(sequence), ACTIONS, Tally()):
        assert (render(found.steps), found.violation.kind) == (sequence, (rule, symptom)), found.violation
        raise found.violation


@known("without a UUID, `accept-machine` takes another node's machine without --force, despite its serial numbers")
def test_accept_machine_spares_sled_of_other_node():
    replay("equip bmc=sled; deploy node=b; swap-bmcs; accept-machine; power-off", Rule.ORDERED, "power was cut")


@known("`accept-machine` erases the recorded identity while the BMC reports none, which ends the comparison")
def test_accept_machine_without_identity_keeps_comparison():
    sequence = "deploy node=b; hide-identity; accept-machine; hide-identity node=b; swap-bmcs; power-off"
    replay(sequence, Rule.ORDERED, "power was cut")


@known("forced power sync leaves a machine with an idle agent alone, and the manual has no such exception")
def test_forced_power_sync_restarts_machine_of_idle_agent():
    replay("equip sync=force; fast-track; inspect; press-button", Rule.SYNCED, "the machine was not switched back")


@known("power sync skips a node in `adopt failed`, which the manual does not list among the skipped nodes")
def test_power_sync_records_change_after_failed_adoption():
    replay("equip sync=record; swap-bmcs; adopt; swap-bmcs; press-button", Rule.SYNCED, "the record is wrong")
