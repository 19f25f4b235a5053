"""The current build opens the commands, events and state of feature level 6."""

import hashlib

import pytest

from .checks import assert_compatible, for_releases
from .harness import outputs, raft_log
from .harness.compare import regressions
from .harness.corrections import read_corrected
from .harness.releases import read_json, since

pytestmark = [pytest.mark.gate, pytest.mark.parallel, for_releases(*since("93a28b3b"))]

# The commands and events of level 6 that need no site. See test_three_hosts.py for the others.
COMMANDS = """
    accept_machine announce_http_url attach_vif change_site detach_vif forget_conductor observe provide_and_deploy
    record_checkpoint record_image_digest release_holds with_terms
""".split()
EVENTS = """
    cluster.automated_clean_set cluster.http_url_changed cluster.restored cluster.site_changed conductor.forgotten
    node.agent_identified node.checkpoint_reached node.deployment_reverted node.erasure_recorded node.hold_released
    node.idle_timeout_cancelled node.image_digest_recorded node.machine_accepted node.network_forgotten
    node.network_move_failed node.network_move_finished node.network_move_started node.preview_confirmed
    node.root_disk_chosen node.source_resolved node.step_noted node.url_secret_chosen node.vacancy_confirmed
    node.vif_attached node.vif_detached node.warning_changed rollout.node_skipped rollout.terms_recorded
""".split()


@pytest.fixture
def sample(frozen):
    return frozen / "level-6"


@pytest.fixture
def cluster(cluster, sample):
    cluster.unpack(sample / "data.tar.zst")
    return cluster


def start(cluster, data_dir):
    cluster.start("api", data_dir=data_dir)


def assert_chain_has_tip(cluster, sample, history):
    cluster.verify_tip(read_json(sample / history / "facts.json")["tip"])


def assert_outputs(cluster, sample, history, *names):
    """Compares these outputs, or all."""
    current = outputs.collect_level_6(cluster)
    frozen = {name: read_corrected(sample / history / f"{name}.json") for name in names or current}
    assert_compatible(regressions(frozen, current))


def assert_unchanged(cluster, sample, history):
    assert_outputs(cluster, sample, history)
    assert_chain_has_tip(cluster, sample, history)


def deployed_image(cluster, node):
    return cluster.json("node", "show", node)["status"]["deployment"]["image"]


def test_open_then_snapshot_and_restart(cluster, frozen, sample):
    # The earlier logs have no events; see test_conversion.py.
    data_dir = "original/log" if frozen.name in since("2ab018ff") else "original/snapshot"
    start(cluster, data_dir)
    assert_unchanged(cluster, sample, "original")
    cluster.cli("cluster", "snapshot")
    cluster.stop("api")
    start(cluster, data_dir)
    assert_unchanged(cluster, sample, "original")


def test_open_snapshot(cluster, sample):
    start(cluster, "original/snapshot")
    assert_unchanged(cluster, sample, "original")


def test_replay_log_after_restore(cluster, sample):
    start(cluster, "restored/log")
    assert_unchanged(cluster, sample, "restored")


def test_open_snapshot_with_holds_and_release_them(cluster, sample):
    start(cluster, "restored/snapshot")
    assert_unchanged(cluster, sample, "restored")
    assert cluster.state("spare") == "available"
    cluster.cli("cluster", "release", "spare")
    assert cluster.state("spare") == "manageable"


def test_restore_backup(cluster, sample):
    cluster.restore("original/cluster.backup", "new")
    assert_chain_has_tip(cluster, sample, "original")
    # A restore changes the other outputs, because it holds every node.
    assert_outputs(cluster, sample, "original", "settings", "vifs", "firmware", "port-list")


def test_complete_deferred_digest(cluster, facts):

    def cached_digests():
        return [read_json(file)["raw_hash_value"] for file in cluster.dir.glob("cache/catalogue/*.json")]

    assert cached_digests().count("") == 1
    start(cluster, "original/snapshot")
    assert not deployed_image(cluster, "deferred").get("raw_hash_value")
    cluster.start("image-cache")
    cluster.wait_until(lambda: deployed_image(cluster, "deferred").get("raw_hash_value"), "the digest to be recorded")
    assert deployed_image(cluster, "deferred")["raw_hash_value"] == facts["deferred_sha256"]
    assert facts["deferred_sha256"] in cached_digests()


def test_continue_frozen_orders(cluster, sample, facts):
    start(cluster, "original/snapshot")
    cluster.start("image-cache")
    assert [item["steps"] for item in cluster.json("apply", "--dry-run", "-f", "fleet.yaml")] == [[]]
    cluster.start("conductor")

    cluster.cli("node", "abort", "revertible", "--wait")
    assert cluster.state("revertible") == "active"

    # The origin is not running, so the bytes come from the pack that each order is bound to.
    cluster.cli("node", "rebuild", "rebuilt", "--wait")
    cluster.cli("rollout", "resume", "bound")
    cluster.wait_until(lambda: cluster.state("rollout-pending") == "active", "the rollout to continue")
    assert cluster.state("rollout-skipped") == "available"
    machine = cluster.machine_of("rollout-pending")
    written = (machine / "disk.img").read_bytes()[: facts["image_bytes"]]
    assert hashlib.sha256(written).hexdigest() == facts["image_sha256"]
    assert_chain_has_tip(cluster, sample, "original")


def test_sample_holds_commands_and_events(cluster):
    logs = [cluster.dir / history / "log" for history in ("original", "restored")]
    bodies = [command["body"] for log in logs for command in raft_log.commands(log)]
    orders = [body["data"]["order"] for body in bodies if body["type"] == "with_terms"]
    commands = {body["type"] for body in bodies + orders}
    assert set(COMMANDS) - commands == set()
    start(cluster, "restored/snapshot")
    cluster.cli("event", "export", "events.jsonl")
    export = (cluster.dir / "events.jsonl").read_text(encoding="utf-8")
    assert [name for name in EVENTS if f'"type":"{name}"' not in export] == []
