"""The current build opens a site that was killed under load, with writes that have no stored event."""

import json

import pytest

from .checks import assert_compatible, for_newest_in_gate
from .harness import clock, outputs
from .harness.cluster import AGENT, MEMBERS, FrozenCluster
from .harness.compare import regressions
from .harness.history import stored_events
from .harness.releases import read_json
from .samples import killed
from .samples.common import IMAGE, origin

pytestmark = [pytest.mark.parallel, for_newest_in_gate()]


@pytest.fixture
def sample(frozen):
    return frozen / "killed"


@pytest.fixture
def cluster(sample, facts):
    with FrozenCluster(members=len(MEMBERS)) as cluster:
        cluster.unpack(sample / "data.tar.zst")
        cluster.env |= clock.starting_at(facts["time"])
        yield cluster


def by_name(cluster):
    return {node["metadata"]["name"]: node for node in cluster.json("node", "list")}


def resume_agents(cluster, nodes):
    """Starts the agent of each of these nodes' machines that was in the ramdisk, with its memory intact."""
    urls = [word for member in MEMBERS for word in ("--api-url", cluster.url(member))]
    for node in nodes:
        if (memory := cluster.machine_of(node) / "memory").exists():
            (port,) = cluster.rest("GET", f"/v1/nodes/{node}/ports")["ports"]
            cluster.spawn(f"agent-{node}", [AGENT, *urls, "--mac", port["address"], "--state-dir", memory])


def test_open_and_continue(cluster, sample, facts, subtests):
    cluster.start_members()
    # These share a cluster to save time. Only the last one starts a conductor.
    with subtests.test("writes"):
        check_writes(cluster, sample, facts)
    with subtests.test("tips"):
        check_tips(cluster, facts)
    with subtests.test("past nodes"):
        check_past_nodes(cluster)
    with subtests.test("operations"):
        check_operations(cluster, facts)


def check_writes(cluster, sample, facts):
    for member in MEMBERS:
        nodes = cluster.json("node", "list", members=[member])
        assert_compatible(regressions(facts["acknowledged"], killed.written(nodes), member))
    # A write that was never acknowledged may be missing.
    restarted = {it["metadata"]["name"]: it["spec"] for it in read_json(sample / "node-list.json")}
    certain = {name: restarted[name] for name in (*facts["deployed"], *facts["refused"])}
    assert_compatible(regressions(certain, {name: it["spec"] for name, it in by_name(cluster).items()}))


def check_tips(cluster, facts):
    for member in MEMBERS:
        for tip in facts["tips"]:
            cluster.verify_tip(tip, members=[member])


def check_past_nodes(cluster):
    assert_compatible(outputs.compare_with_newest_revisions(cluster))


def check_operations(cluster, facts):
    cluster.enter_context(origin())
    cluster.start("image-cache")
    # First, or a machine that the conductor has just booted would get a second agent.
    resume_agents(cluster, facts["running"])
    cluster.start("conductor")
    held = {hold["name"] for hold in cluster.json("cluster", "holds")}

    def running():
        return {name for name, node in by_name(cluster).items() if node["status"].get("target_provision_state")}

    cluster.wait_until(lambda: running() <= held, "each operation to end or be held")
    nodes = by_name(cluster)
    assert nodes["unmanaged"]["status"]["provision_state"] == "enroll"
    for name in set(facts["deployed"]) - held:
        assert nodes[name]["status"]["provision_state"] == "active", nodes[name]["status"]
        with open(cluster.machine(nodes[name]["metadata"]["id"]) / "disk.img", "rb") as disk:
            assert disk.read(len(IMAGE)) == IMAGE, f"{name} lacks the image"
    # Only an order after the last stored event may cause a hold.
    assert held <= set(facts["running"])
    cluster.verify_tip(facts["tips"][-1])


def test_sample_lacks_events_and_has_unequal_snapshots(cluster, facts):
    events = json.dumps([stored_events(cluster.dir / member) for member in MEMBERS])
    assert facts["without_event"]
    assert [value for value in facts["without_event"] if json.dumps(value) in events] == []
    snapshots = sorted(cluster.dir.glob("api-*/snapshot-*"))
    assert [file.parent.name for file in snapshots] == ["api-1", "api-2"]
    first, second = (read_json(file)["tip"]["revision"] for file in snapshots)
    assert first < second
