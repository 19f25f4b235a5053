"""The current build opens the tenants, disk surveys and operations of feature level 7."""

import json
import re

import pytest

from .checks import assert_compatible, assert_runs_image, change_system, for_releases, has_user_data, read_disk
from .harness import raft_log, sealed
from .harness.cluster import REFUSED
from .harness.compare import regressions
from .harness.corrections import read_corrected
from .harness.releases import since
from .harness.sealed import PROJECTS
from .samples.common import origin
from .samples.level_7 import BY_URL

pytestmark = [pytest.mark.gate, pytest.mark.parallel, for_releases(*since("37c133d1"))]

# The domain fixtures have the other commands and events of level 7.
COMMANDS = "allocate_nodes delete_allocations expire_allocations renew_allocations".split()
EVENTS = """
    allocation.expired allocation.expiry_changed allocation.grouped node.disks_previewed node.disks_surveyed
    node.operation_ended node.operation_started node.step_extended node.system_interrupted
""".split()

HELD = ("surveyed", "written", "rebuilding")
IN_RAMDISK = ("booting", "writing", *HELD)


@pytest.fixture
def sample(frozen):
    return frozen / "level-7"


@pytest.fixture
def cluster(sample):
    with sealed.open_sample(sample) as cluster:
        yield cluster


@pytest.fixture
def expected(sample):
    return read_corrected(sample / "expected.json")


def start(cluster, data_dir, *others):
    cluster.start("api", data_dir=data_dir)
    for service in others:
        cluster.start(service)


def assert_chain_has_tip(cluster, facts):
    with cluster.caller("audrey"):
        cluster.verify_tip(facts["tip"])


def assert_unchanged(cluster, facts, expected):
    assert_compatible(regressions(expected, sealed.views(cluster)))
    assert_chain_has_tip(cluster, facts)


def test_open_then_snapshot_and_restart(cluster, frozen, facts, expected):
    # The earlier log has no events; see test_conversion.py.
    data_dir = "log" if frozen.name in since("2ab018ff") else "snapshot"
    start(cluster, data_dir)
    assert_unchanged(cluster, facts, expected)
    cluster.cli("cluster", "snapshot")
    cluster.stop("api")
    start(cluster, data_dir)
    assert_unchanged(cluster, facts, expected)


def test_open_snapshot_and_operation_logs(cluster, sample, facts, expected):
    start(cluster, "snapshot")
    assert_unchanged(cluster, facts, expected)
    cluster.start("conductor")
    logs = read_corrected(sample / "logs.json")
    assert logs and all(logs.values())
    current = {node: cluster.json("node", "logs", node)["lines"] for node in logs}
    assert_compatible(regressions(logs, current))


def test_restore_backup(cluster, facts, expected):
    cluster.restore("cluster.backup", "new")
    current = sealed.views(cluster)
    # A restore holds every node, and adds a warning that says so.
    for caller in ("admin", *PROJECTS):
        for node in current[caller]["nodes"].values():
            node["status"]["warnings"] = [it for it in node["status"].get("warnings", []) if "restore" not in it]
    assert_compatible(regressions(expected, current))
    assert_chain_has_tip(cluster, facts)


def test_continue_unfinished_deployments(cluster, facts):
    cluster.enter_context(origin())
    start(cluster, "snapshot", "image-cache")
    running = cluster.json("operation", "list", "--state=running")
    assert len(running) == len(IN_RAMDISK) + 2
    cluster.start("conductor")
    for node in (*IN_RAMDISK, "idle"):
        sealed.resume_agent(cluster, node)
    with cluster.caller("red"):
        cluster.verbs(" ".join(HELD), "unhold")
    cluster.verbs("idle", "deploy --image tiny")
    cluster.wait_until(lambda: not cluster.json("operation", "list", "--state=running"), "the operations to end")
    for operation in running:
        ended = cluster.json("operation", "show", operation["id"])
        assert ended["state"] == "succeeded", ended
    assert_runs_image(cluster, facts, *IN_RAMDISK, "ordered", "idle")
    assert has_user_data(cluster, "rebuilding")
    assert_chain_has_tip(cluster, facts)


def test_rebuild_and_repair_by_frozen_surveys(cluster, facts):
    start(cluster, "snapshot", "image-cache", "conductor")
    cluster.verbs("rebuild-failed", "abort")
    for node in ("hinted", "unhinted", "adopted"):
        change_system(cluster, facts, node)
    cluster.verbs("hinted unhinted adopted rebuild-broken", "rebuild --image tiny")
    cluster.verbs("root-replaced", "rebuild --reset root-disk --root-device serial=root-replaced-new")
    for node in ("rebuild-failed", "hinted", "unhinted", "adopted", "rebuild-broken", "root-replaced"):
        assert_runs_image(cluster, facts, node)
        assert has_user_data(cluster, node), node

    cluster.verbs("storage", "undeploy")
    assert [has_user_data(cluster, "storage", bay) for bay in ("data", "kept")] == [False, True]
    cluster.command("node maintenance off disk-replaced")
    cluster.verbs("disk-replaced", "manage", "inspect", "provide")
    assert read_disk(cluster, "disk-replaced", "disk", 512) == bytes(512)


def test_projects_keep_their_systems_and_gain_none(cluster, facts, expected):
    cluster.enter_context(origin())
    start(cluster, "snapshot", "image-cache", "conductor")
    with cluster.caller("blue"):
        visible = [cluster.json("node", "list"), cluster.request("GET", "/v1/nodes/detail")]
        assert not re.search("of-red|of-green", json.dumps(visible))
        for node in ("re-leased", "hand-over-failed", "sold", "leased"):
            cluster.verbs(node, f"rebuild {BY_URL}", status=REFUSED)
        cluster.verbs("uncleaned", f"deploy {BY_URL}", status=REFUSED)
        cluster.verbs("handed-over", f"rebuild {BY_URL}")
    with cluster.caller("red"):
        for node in ("lease-ended", "handed-over"):
            cluster.verbs(node, f"rebuild {BY_URL}", status=REFUSED)
        cluster.verbs("leased for-lessee by-rest", "rebuild")
        cluster.command("allocation renew --group pool")
        # A group's allocations get their nodes in any order.
        allocation = expected["admin"]["nodes"]["pool-2"]["status"]["allocation_id"]
        cluster.verbs("pool-2", f"deploy {BY_URL} --allocation {allocation}")
    assert_runs_image(cluster, facts, "handed-over", "leased", "for-lessee", "by-rest", "pool-2")


def test_sample_holds_commands_events_and_sealed_keys(cluster, frozen, facts):
    bodies = [command["body"] for command in raft_log.commands(cluster.dir / "log")]
    orders = [body["data"]["order"] for body in bodies if body["type"] == "with_terms"]
    assert set(COMMANDS) - {body["type"] for body in bodies + orders} == set()
    start(cluster, "snapshot")
    cluster.cli("event", "export", "events.jsonl")
    export = (cluster.dir / "events.jsonl").read_text(encoding="utf-8")
    assert [name for name in EVENTS if f'"type":"{name}"' not in export] == []
    if frozen.name == "37c133d1":
        assert [key for key in facts["sealed"] if f'"{key}":"sealed:v1:' not in export] == []
