from collections.abc import Iterator

import pytest

from tests.testbed.cluster import Cluster

from .room import Room
from .server import Server


@pytest.fixture(scope="module")
def room() -> Iterator[Room]:
    """The tests of a module share its cluster."""
    with Cluster() as cluster:
        yield Room(cluster)
        cluster.check_servers()


@pytest.fixture
def cluster(room: Room) -> Cluster:
    return room.cluster


@pytest.fixture
def server(room: Room) -> Server:
    """A server that is not enrolled."""
    return Server(room)
