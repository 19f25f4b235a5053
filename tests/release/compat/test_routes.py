"""The member, the conductor and the image cache still serve every released HTTP route and method."""

import pytest

from tests.testbed.cluster import REPOSITORY

from .checks import assert_compatible, for_releases
from .harness.cluster import FrozenCluster
from .harness.releases import NEWEST, read_json
from .interfaces import routes

pytestmark = [pytest.mark.gate, pytest.mark.parallel]


@pytest.fixture(scope="module")
def services():
    with FrozenCluster() as cluster:
        routes.start_services(cluster)
        yield


@for_releases(NEWEST)
def test_routes_are_served(services, frozen):
    assert_compatible(routes.regressions(read_json(frozen / "routes.json")))


def test_detects_planted_removals(services):
    """Each route is one that a release might have had, and that the running services lack."""
    planted = {f"{listener} GET /v1/removed/{{id}}": False for listener in routes.PORTS} | {
        "api GET /v1/nodes/{node}/removed": False,
        "api DELETE /v1/drivers": False,
        "api GET /v1/nodes/removed": True,  # Matches /v1/nodes/{node}.
        "conductor DELETE /v1/kickstart/{node}": False,
        "image-cache PATCH /v1/images/{id}/raw": False,
    }
    assert [problem.partition(": ")[0] for problem in routes.regressions(planted)] == list(planted)


def test_detects_unlisted_paths():
    for listener, path in (("api", "/v1/shards"), ("conductor", "/v1/kickstart/{node}"), ("image-cache", "/raw")):
        listed = routes.listed_paths()
        assert f"{listener} {path}" not in routes.unlisted_paths(REPOSITORY, listed)
        listed[listener] = [known for known in listed[listener] if not known.endswith(path)]
        assert f"{listener} {path}" in routes.unlisted_paths(REPOSITORY, listed)
