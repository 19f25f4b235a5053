"""The current build opens the tenants, disk surveys and operations of feature level 7."""

import hashlib
import json

from harness import raft_log
from harness.cluster import API, address
from harness.compare import regressions
from harness.corrections import read_corrected
from harness.releases import ReleaseCase, read_json, since
from harness.sealed import PROJECTS, SealedCluster
from samples.common import origin
from samples.level_7 import BY_URL, USER_DATA

REFUSED = 2

# The domain fixtures have the other commands and events of level 7.
COMMANDS = "allocate_nodes delete_allocations expire_allocations renew_allocations".split()
EVENTS = """
    allocation.expired allocation.expiry_changed allocation.grouped node.disks_previewed node.disks_surveyed
    node.operation_ended node.operation_started node.step_extended node.system_interrupted
""".split()

HELD = ("surveyed", "written", "rebuilding")
IN_RAMDISK = ("booting", "writing", *HELD)


class Level7(ReleaseCase):
    releases = since("37c133d1")

    def setUp(self):
        self.sample = self.frozen / "level-7"
        self.cluster = self.enterContext(SealedCluster())
        self.cluster.open_sample(self.sample)
        self.facts = read_json(self.sample / "facts.json")
        self.expected = read_corrected(self.sample / "expected.json")

    def start(self, data_dir, *others):
        self.cluster.start("api", data_dir=data_dir)
        for service in others:
            self.cluster.start(service)

    def assert_chain_has_tip(self):
        with self.cluster.caller("audrey"):
            self.cluster.cli("event", "verify", "--against", self.facts["tip"])

    def assert_unchanged(self):
        self.assert_compatible(regressions(self.expected, self.cluster.outputs()))
        self.assert_chain_has_tip()

    def disk(self, node, bay):
        return self.cluster.machine(self.expected["admin"]["nodes"][node]["metadata"]["id"]) / f"{bay}.img"

    def read(self, node, bay, size):
        with open(self.disk(node, bay), "rb") as disk:
            return disk.read(size)

    def has_user_data(self, node, bay="data"):
        return self.read(node, bay, len(USER_DATA)) == USER_DATA

    def assert_runs_image(self, *nodes):
        for node in nodes:
            self.assertEqual(self.cluster.state(node), "active", node)
            written = self.read(node, "disk", self.facts["image_bytes"])
            # A config drive adds the second entry to the partition table.
            image = written[:462] + bytes(16) + written[478:]
            self.assertEqual(hashlib.sha256(image).hexdigest(), self.facts["image_sha256"], node)

    def test_open_then_snapshot_and_restart(self):
        # The earlier log has no events; see test_conversion.py.
        data_dir = "log" if self.frozen.name in since("2ab018ff") else "snapshot"
        self.start(data_dir)
        self.assert_unchanged()
        self.cluster.cli("cluster", "snapshot")
        self.cluster.stop("api")
        self.start(data_dir)
        self.assert_unchanged()

    def test_open_snapshot_and_operation_logs(self):
        self.start("snapshot")
        self.assert_unchanged()
        self.cluster.start("conductor")
        logs = read_corrected(self.sample / "logs.json")
        self.assertTrue(logs and all(logs.values()))
        current = {node: self.cluster.json("node", "logs", node)["lines"] for node in logs}
        self.assert_compatible(regressions(logs, current))

    def test_restore_backup(self):
        self.cluster.command(f"cluster restore cluster.backup --data-dir new --member-id 1 --address {address(API)}")
        self.start("new")
        current = self.cluster.outputs()
        # A restore holds every node, and adds a warning that says so.
        for caller in ("admin", *PROJECTS):
            for node in current[caller]["nodes"].values():
                node["status"]["warnings"] = [it for it in node["status"].get("warnings", []) if "restore" not in it]
        self.assert_compatible(regressions(self.expected, current))
        self.assert_chain_has_tip()

    def test_continue_unfinished_deployments(self):
        cluster = self.cluster
        self.enterContext(origin())
        self.start("snapshot", "image-cache")
        running = cluster.json("operation", "list", "--state=running")
        self.assertEqual(len(running), len(IN_RAMDISK) + 2)
        cluster.start("conductor")
        for node in (*IN_RAMDISK, "idle"):
            cluster.resume_agent(node)
        with cluster.caller("red"):
            cluster.verbs(" ".join(HELD), "unhold")
        cluster.verbs("idle", "deploy --image tiny")
        cluster.wait_until(lambda: not cluster.json("operation", "list", "--state=running"), "the operations to end")
        for operation in running:
            ended = cluster.json("operation", "show", operation["id"])
            self.assertEqual(ended["state"], "succeeded", ended)
        self.assert_runs_image(*IN_RAMDISK, "ordered", "idle")
        self.assertTrue(self.has_user_data("rebuilding"))
        self.assert_chain_has_tip()

    def test_rebuild_and_repair_by_frozen_surveys(self):
        cluster = self.cluster
        self.start("snapshot", "image-cache", "conductor")
        cluster.verbs("rebuild-failed", "abort")
        for node in ("hinted", "unhinted", "adopted"):
            with open(self.disk(node, "disk"), "r+b") as disk:
                disk.seek(self.facts["image_bytes"] - 7)
                disk.write(b"changed")
        cluster.verbs("hinted unhinted adopted rebuild-broken", "rebuild --image tiny")
        cluster.verbs("root-replaced", "rebuild --reset root-disk --root-device serial=root-replaced-new")
        for node in ("rebuild-failed", "hinted", "unhinted", "adopted", "rebuild-broken", "root-replaced"):
            self.assert_runs_image(node)
            self.assertTrue(self.has_user_data(node), node)

        cluster.verbs("storage", "undeploy")
        self.assertEqual([self.has_user_data("storage", bay) for bay in ("data", "kept")], [False, True])
        cluster.command("node maintenance off disk-replaced")
        cluster.verbs("disk-replaced", "manage", "inspect", "provide")
        self.assertEqual(self.read("disk-replaced", "disk", 512), bytes(512))

    def test_projects_keep_their_systems_and_gain_none(self):
        cluster = self.cluster
        self.enterContext(origin())
        self.start("snapshot", "image-cache", "conductor")
        with cluster.caller("blue"):
            visible = [cluster.json("node", "list"), cluster.request("GET", "/v1/nodes/detail")]
            self.assertNotRegex(json.dumps(visible), "of-red|of-green")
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
            allocation = self.expected["admin"]["nodes"]["pool-2"]["status"]["allocation_id"]
            cluster.verbs("pool-2", f"deploy {BY_URL} --allocation {allocation}")
        self.assert_runs_image("handed-over", "leased", "for-lessee", "by-rest", "pool-2")

    def test_sample_holds_commands_events_and_sealed_keys(self):
        bodies = [command["body"] for command in raft_log.commands(self.cluster.dir / "log")]
        orders = [body["data"]["order"] for body in bodies if body["type"] == "with_terms"]
        self.assertEqual(set(COMMANDS) - {body["type"] for body in bodies + orders}, set())
        self.start("snapshot")
        self.cluster.cli("event", "export", "events.jsonl")
        export = (self.cluster.dir / "events.jsonl").read_text(encoding="utf-8")
        self.assertEqual([name for name in EVENTS if f'"type":"{name}"' not in export], [])
        if self.frozen.name == "37c133d1":
            self.assertEqual([key for key in self.facts["sealed"] if f'"{key}":"sealed:v1:' not in export], [])
