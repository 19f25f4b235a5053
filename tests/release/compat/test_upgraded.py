"""The current build opens a site that has run every earlier release in turn."""

import pytest

from .checks import assert_compatible, for_releases, has_user_data
from .harness import outputs, sealed
from .harness.cluster import MEMBERS, REFUSED
from .harness.compare import regressions
from .harness.corrections import read_corrected
from .harness.history import revision_of, stored_events
from .harness.releases import RELEASES, read_json
from .samples.common import origin
from .samples.level_7 import BY_URL

pytestmark = [pytest.mark.gate, pytest.mark.parallel, for_releases("2ab018ff")]


@pytest.fixture
def sample(frozen):
    return frozen / "upgraded"


@pytest.fixture
def cluster(sample):
    with sealed.open_sample(sample, len(MEMBERS)) as cluster:
        yield cluster


@pytest.fixture
def tips(facts):
    return facts["tips"]


def test_open_and_continue(cluster, sample, tips, subtests):
    cluster.start_members()
    # These share a cluster to save time. Only the last one starts a conductor.
    with subtests.test("outputs"):
        check_outputs(cluster, sample)
    with subtests.test("tips"):
        check_tips(cluster, tips)
    with subtests.test("past nodes"):
        check_past_nodes(cluster, tips)
    with subtests.test("new work"):
        check_new_work(cluster, tips)


def check_outputs(cluster, sample):
    assert_compatible(regressions(read_corrected(sample / "expected.json"), sealed.views(cluster)))


def check_tips(cluster, tips):
    for member in MEMBERS:
        for tip in tips.values():
            cluster.verify_tip(tip, members=[member])


def check_past_nodes(cluster, tips):
    assert_compatible(outputs.compare_with_newest_revisions(cluster))
    for number, tip in enumerate(tips.values(), 1):
        node = cluster.json("node", "show", f"re-leased-{number}", "--at", revision_of(tip))
        assert (node["spec"]["lessee"], node["status"]["provision_state"]) == ("red", "active"), number


def check_new_work(cluster, tips):
    """Rebuilds a system of each release, which keeps the data on the other disk."""
    cluster.enter_context(origin())
    cluster.start("image-cache")
    cluster.start("conductor")
    assert cluster.json("operation", "list", "--state=running") == []
    leased = [f"leased-{number}" for number in range(1, len(tips) + 1)]
    with cluster.caller("red"):
        cluster.verbs(" ".join(leased), f"rebuild {BY_URL}")
    for node in leased:
        assert has_user_data(cluster, node), node
    with cluster.caller("blue"):
        # The first node got its new lessee at level 5, which did not keep tenants apart.
        for number in range(2, len(tips)):
            cluster.verbs(f"re-leased-{number}", f"rebuild {BY_URL}", status=REFUSED)


def test_sample_holds_every_level_and_unequal_snapshots(cluster, tips):
    assert tuple(tips) == RELEASES[: len(tips)]
    events = [record["event"] for record in stored_events(cluster.dir / "api-3")]
    raises = [event["data"]["to"] for event in events if event["type"] == "cluster.feature_level_raised"]
    assert raises == [5, 6, 7, 8]
    snapshots = {file.parent.name: read_json(file) for file in cluster.dir.glob("api-*/snapshot-*")}
    assert {name: it["feature_level"] for name, it in snapshots.items()} == {"api-1": 4, "api-2": 7}
