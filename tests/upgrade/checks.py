"""Checks of the stored state after the upgrade."""

from collections.abc import Sequence

from clients import Cli, rest
from common import Failure
from layout import MEMBERS
from writers import Writer


def verify_writes(writers: Sequence[Writer]) -> None:
    """Fails unless every member returns every acknowledged write."""
    lost = []
    expected = {node: extra for writer in writers for node, extra in writer.acknowledged.items()}
    for member in MEMBERS:
        for node, extra in expected.items():
            stored = rest("GET", f"/v1/nodes/{node}", members=[member])["extra"]
            lost += [f"{node}/{key} on member {member}" for key, value in extra.items() if stored.get(key) != value]
    if lost:
        raise Failure(f"{len(lost)} acknowledged writes are missing, including {', '.join(lost[:5])}")


def chain_tip(cli: Cli, *options: str, members: Sequence[int] = MEMBERS) -> str:
    """Verifies the event chain and returns its tip as HASH@REVISION."""
    chain = cli.json("event", "verify", *options, members=members)
    return f"{chain['hash']}@{chain['first_revision'] + chain['events'] - 1}"


def verify_history(clis: Sequence[Cli], earlier_tip: str) -> str:
    """Returns the chain's tip, which must extend `earlier_tip` and be the same for every member and every CLI.

    Nothing may write to the cluster meanwhile.
    """
    tips = {member: {chain_tip(cli, "--against", earlier_tip, members=[member]) for cli in clis} for member in MEMBERS}
    distinct: set[str] = set().union(*tips.values())
    if len(distinct) != 1:
        raise Failure(f"the members have different chain tips: {tips}")
    return distinct.pop()
