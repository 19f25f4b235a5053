"""What the test modules share."""

import hashlib
from pathlib import Path
from typing import Any

import pytest

from .harness.cluster import FrozenCluster
from .harness.releases import FROZEN, NEWEST, RELEASES
from .samples.level_7 import USER_DATA

# The feature level that a conversion reaches.
LEVEL = 9
# A member's advice for a log whose events are missing.
REMEDY = "Start the earlier release once"


def for_releases(*releases: str, is_shared: bool = False) -> pytest.MarkDecorator:
    """Runs a test once for each release, with its directory as `frozen`.

    With `is_shared`, a fixture of module scope may use that directory.
    """
    directories = [FROZEN / release for release in releases]
    return pytest.mark.parametrize("frozen", directories, ids=releases, scope="module" if is_shared else "function")


def for_newest_in_gate() -> pytest.MarkDecorator:
    """`for_releases` for a slow test. Only its run for the newest release is in the gate."""
    gate, full = pytest.mark.gate, pytest.mark.full(shard=2)
    cases = [pytest.param(FROZEN / it, id=it, marks=gate if it == NEWEST else full) for it in RELEASES]
    return pytest.mark.parametrize("frozen", cases)


def assert_compatible(problems: list[str]) -> None:
    if problems:
        pytest.fail("\n  ".join([f"{len(problems)} incompatibilities with the release:", *problems[:40]]))


def disk(cluster: FrozenCluster, node: str, bay: str = "disk") -> Path:
    return cluster.machine_of(node) / f"{bay}.img"


def read_disk(cluster: FrozenCluster, node: str, bay: str, size: int) -> bytes:
    with open(disk(cluster, node, bay), "rb") as file:
        return file.read(size)


def has_user_data(cluster: FrozenCluster, node: str, bay: str = "data") -> bool:
    return read_disk(cluster, node, bay, len(USER_DATA)) == USER_DATA


def change_system(cluster: FrozenCluster, facts: Any, node: str) -> None:
    """Makes another write of the same image visible."""
    with open(disk(cluster, node), "r+b") as file:
        file.seek(facts["image_bytes"] - 7)
        file.write(b"changed")


def assert_runs_image(cluster: FrozenCluster, facts: Any, *nodes: str) -> None:
    for node in nodes:
        assert cluster.state(node) == "active", node
        written = read_disk(cluster, node, "disk", facts["image_bytes"])
        # A config drive adds the second entry to the partition table.
        image = written[:462] + bytes(16) + written[478:]
        assert hashlib.sha256(image).hexdigest() == facts["image_sha256"], node
