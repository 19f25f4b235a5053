from collections.abc import Iterator

import pytest

from tests.testbed.cluster import Cluster

from .pilot import Pilot


@pytest.fixture(scope="module")
def pilot() -> Iterator[Pilot]:
    """Each test has its own nodes."""
    with Cluster() as cluster:
        # A first power reading changes a node's version, which would fail a reset at that moment.
        cluster.start_all(conductor={"power_sync": {"interval_seconds": 0}})
        yield Pilot(cluster)
