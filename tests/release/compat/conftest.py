from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.testbed import tools

from .harness import needs
from .harness.cluster import FrozenCluster
from .harness.releases import read_json

pytest.register_assert_rewrite(f"{__package__}.checks")


@pytest.fixture(scope="session", autouse=True)
def packages() -> None:
    tools.packages(*needs.PACKAGES)


@pytest.fixture
def cluster() -> Iterator[FrozenCluster]:
    """Replaces the testbed's fixture, because frozen data keeps the configuration that it was made with."""
    with FrozenCluster() as opened:
        yield opened


@pytest.fixture
def facts(sample: Path) -> Any:
    """A module's fixture `sample` is a directory of the release."""
    return read_json(sample / "facts.json")
