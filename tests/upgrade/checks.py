"""Checks of the stored state after the upgrade."""

from collections.abc import Sequence
from pathlib import Path

from cluster import RollingCluster
from testbed.checks import check
from writers import Writer


def verify_writes(cluster: RollingCluster, writers: Sequence[Writer]) -> None:
    """Fails unless every member returns every acknowledged write."""
    lost = []
    expected = {node: extra for writer in writers for node, extra in writer.acknowledged.items()}
    for member in cluster.members:
        for node, extra in expected.items():
            stored = cluster.rest("GET", f"/v1/nodes/{node}", members=[member])["extra"]
            lost += [f"{node}/{key} on {member}" for key, value in extra.items() if stored.get(key) != value]
    check(not lost, f"{len(lost)} acknowledged writes are missing, including {', '.join(lost[:5])}")


def chain_tip(cluster: RollingCluster, programs: Path, *options: str, members: Sequence[str] = ()) -> str:
    """Verifies the event chain and returns its tip as HASH@REVISION."""
    chain = cluster.json("event", "verify", *options, members=members, programs=programs)
    return f"{chain['hash']}@{chain['first_revision'] + chain['events'] - 1}"


def verify_history(cluster: RollingCluster, earlier_tip: str) -> str:
    """Returns the tip, which must extend `earlier_tip` and be the same for all members and CLIs.

    Nothing may write to the cluster meanwhile.
    """
    tips = [
        chain_tip(cluster, programs, "--against", earlier_tip, members=[member])
        for member in cluster.members
        for programs in (cluster.old, cluster.new)
    ]
    check(len(set(tips)) == 1, f"the members have different chain tips: {tips}")
    return tips[0]
