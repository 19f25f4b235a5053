"""The commands that a release rejected stay without effect, and its regular expressions match as before."""

import pytest

from .checks import for_releases
from .harness import raft_log
from .harness.releases import before

pytestmark = [pytest.mark.gate, pytest.mark.parallel, for_releases(*before("2ab018ff"))]


@pytest.fixture
def sample(frozen):
    return frozen / "replay"


@pytest.fixture
def cluster(cluster, sample):
    cluster.unpack(sample / "data.tar.zst")
    assert list(cluster.dir.glob("member/snapshot-*")) == []
    return cluster


def traits(cluster, node):
    return sorted(cluster.json("node", "show", node)["spec"].get("traits", []))


def assert_opens(cluster, facts):
    cluster.start("api")
    cluster.cli("event", "export", "events.jsonl")
    events = (cluster.dir / "events.jsonl").read_text(encoding="utf-8")
    actors = [actor for actor in ("anna", *facts["rejected"]) if f'"actor":"{actor}"' in events]
    assert actors == ["anna"], "a rejected command has events"
    cluster.verify_tip(facts["tip"])
    assert (traits(cluster, "matching"), traits(cluster, "other")) == (facts["traits"], [])


def test_log_holds_rejected_commands(cluster, frozen, facts):
    commands = raft_log.commands_by_actor(cluster.dir / "member")
    assert facts["rejected"]
    assert set(facts["rejected"]) <= set(commands)
    assert "management.clear_job_queue" in str(commands["clear-job-queue"])
    assert ("clear-job-queue" in facts["rejected"]) == (frozen.name == "0695960")


def test_open_then_inspect(cluster, facts):
    assert_opens(cluster, facts)
    cluster.start("conductor")
    cluster.cli("node", "set", "other", "--extra", f"label={facts['label']}")
    cluster.cli("node", "inspect", "other", "--wait", "--timeout", 120)
    assert traits(cluster, "other") == facts["traits"]
