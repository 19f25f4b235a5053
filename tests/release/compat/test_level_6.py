"""The current build opens the commands, events and state of feature level 6."""

import hashlib

from harness import outputs, raft_log
from harness.cluster import API, Cluster, address
from harness.compare import regressions
from harness.corrections import read_corrected
from harness.releases import ReleaseCase, read_json, since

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


class Level6(ReleaseCase):
    releases = since("93a28b3b")

    def setUp(self):
        self.sample = self.frozen / "level-6"
        self.cluster = self.enterContext(Cluster())
        self.cluster.unpack(self.sample / "data.tar.zst")
        self.facts = read_json(self.sample / "facts.json")

    def start(self, data_dir):
        self.cluster.start("api", data_dir=data_dir)

    def assert_chain_has_tip(self, history):
        self.cluster.cli("event", "verify", "--against", read_json(self.sample / history / "facts.json")["tip"])

    def assert_outputs(self, history, *names):
        """Compares these outputs, or all."""
        current = outputs.collect_level_6(self.cluster)
        frozen = {name: read_corrected(self.sample / history / f"{name}.json") for name in names or current}
        self.assert_compatible(regressions(frozen, current))

    def assert_unchanged(self, history):
        self.assert_outputs(history)
        self.assert_chain_has_tip(history)

    def deployed_image(self, node):
        return self.cluster.json("node", "show", node)["status"]["deployment"]["image"]

    def test_open_then_snapshot_and_restart(self):
        # The earlier logs have no events; see test_conversion.py.
        data_dir = "original/log" if self.frozen.name in since("2ab018ff") else "original/snapshot"
        self.start(data_dir)
        self.assert_unchanged("original")
        self.cluster.cli("cluster", "snapshot")
        self.cluster.stop("api")
        self.start(data_dir)
        self.assert_unchanged("original")

    def test_open_snapshot(self):
        self.start("original/snapshot")
        self.assert_unchanged("original")

    def test_replay_log_after_restore(self):
        self.start("restored/log")
        self.assert_unchanged("restored")

    def test_open_snapshot_with_holds_and_release_them(self):
        self.start("restored/snapshot")
        self.assert_unchanged("restored")
        self.assertEqual(self.cluster.state("spare"), "available")
        self.cluster.cli("cluster", "release", "spare")
        self.assertEqual(self.cluster.state("spare"), "manageable")

    def test_restore_backup(self):
        target = ("--data-dir", "new", "--member-id", 1, "--address", address(API))
        self.cluster.cli("cluster", "restore", "original/cluster.backup", *target)
        self.start("new")
        self.assert_chain_has_tip("original")
        # A restore changes the other outputs, because it holds every node.
        self.assert_outputs("original", "settings", "vifs", "firmware", "port-list")

    def test_complete_deferred_digest(self):
        cluster = self.cluster

        def cached_digests():
            return [read_json(file)["raw_hash_value"] for file in cluster.dir.glob("cache/catalogue/*.json")]

        self.assertEqual(cached_digests().count(""), 1)
        self.start("original/snapshot")
        self.assertFalse(self.deployed_image("deferred").get("raw_hash_value"))
        cluster.start("image-cache")
        cluster.wait_until(lambda: self.deployed_image("deferred").get("raw_hash_value"), "the digest to be recorded")
        self.assertEqual(self.deployed_image("deferred")["raw_hash_value"], self.facts["deferred_sha256"])
        self.assertIn(self.facts["deferred_sha256"], cached_digests())

    def test_continue_frozen_orders(self):
        cluster = self.cluster
        self.start("original/snapshot")
        cluster.start("image-cache")
        self.assertEqual([item["steps"] for item in cluster.json("apply", "--dry-run", "-f", "fleet.yaml")], [[]])
        cluster.start("conductor")

        cluster.cli("node", "abort", "revertible", "--wait")
        self.assertEqual(cluster.state("revertible"), "active")

        # The origin is not running, so the bytes come from the pack that each order is bound to.
        cluster.cli("node", "rebuild", "rebuilt", "--wait")
        cluster.cli("rollout", "resume", "bound")
        cluster.wait_until(lambda: cluster.state("rollout-pending") == "active", "the rollout to continue")
        self.assertEqual(cluster.state("rollout-skipped"), "available")
        machine = cluster.machine(cluster.json("node", "show", "rollout-pending")["metadata"]["id"])
        written = (machine / "disk.img").read_bytes()[: self.facts["image_bytes"]]
        self.assertEqual(hashlib.sha256(written).hexdigest(), self.facts["image_sha256"])
        self.assert_chain_has_tip("original")

    def test_sample_holds_commands_and_events(self):
        logs = [self.cluster.dir / history / "log" for history in ("original", "restored")]
        bodies = [command["body"] for log in logs for command in raft_log.commands(log)]
        orders = [body["data"]["order"] for body in bodies if body["type"] == "with_terms"]
        commands = {body["type"] for body in bodies + orders}
        self.assertEqual(set(COMMANDS) - commands, set())
        self.start("restored/snapshot")
        self.cluster.cli("event", "export", "events.jsonl")
        export = (self.cluster.dir / "events.jsonl").read_text(encoding="utf-8")
        self.assertEqual([name for name in EVENTS if f'"type":"{name}"' not in export], [])
