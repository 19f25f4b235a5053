"""The current build opens the sealed config drives, hand-overs and `source-settings` of feature level 8."""

import json

from harness import web
from harness.cluster import API, ORIGIN, Cluster, address
from harness.compare import regressions
from harness.corrections import read_corrected
from harness.history import Backup, stored_events
from harness.releases import ReleaseCase, read_json, since
from harness.sealed import SealedCluster
from samples import level_8
from samples.common import IMAGE, IMAGE_SHA256, MIB, await_state, origin
from samples.level_7 import BY_URL

REFUSED = 2


class Level8(ReleaseCase):
    releases = since("2ab018ff")

    def setUp(self):
        self.sample = self.frozen / "level-8"
        self.cluster = self.enterContext(SealedCluster())
        self.cluster.open_sample(self.sample)
        self.facts = read_json(self.sample / "facts.json")

    def assert_chain_has_tip(self):
        self.cluster.cli("event", "verify", "--against", self.facts["tip"])

    def assert_unchanged(self):
        self.assert_compatible(regressions(read_corrected(self.sample / "expected.json"), self.cluster.outputs()))
        firmware = read_corrected(self.sample / "firmware.json")
        # This is the revision of the whole history, which a conversion extends.
        del firmware["status"]["revision"]
        self.assert_compatible(regressions(firmware, level_8.firmware(self.cluster)))
        self.assert_chain_has_tip()

    def assert_drives_unseal(self):
        """Has each drive written to a blank disk, from the stored deployment."""
        cluster = self.cluster
        self.enterContext(origin())
        disks = {node: cluster.machine_of(node) / "disk.img" for node in self.facts["sealed"]}
        for disk in disks.values():
            size = disk.stat().st_size
            with open(disk, "r+b") as file:
                file.truncate(len(IMAGE))
                file.truncate(size)
        cluster.start("image-cache")
        cluster.start("conductor")
        cluster.verbs("sealed sealed-by-rest", "rebuild")
        await_state(cluster, "sealed-ordered", "active")
        for node, texts in self.facts["sealed"].items():
            with open(disks[node], "rb") as disk:
                # The config drive is the last partition.
                disk.seek(-80 * MIB, 2)
                end = disk.read()
            self.assertEqual([text for text in texts if text.encode() not in end], [], node)

    def test_open_log_and_unseal_drives(self):
        self.cluster.start("api", data_dir="log")
        self.assert_unchanged()
        self.assert_drives_unseal()

    def test_open_snapshot_and_continue(self):
        cluster = self.cluster
        self.enterContext(origin())
        cluster.start("api", data_dir="snapshot")
        self.assert_unchanged()
        cluster.start("image-cache")
        cluster.start("conductor")
        cluster.command("rollout release bios waiting")
        with cluster.caller("red"):
            cluster.verbs("kept-system", f"rebuild {BY_URL}", status=REFUSED)
        with cluster.caller("blue"):
            cluster.verbs("kept-system", "rebuild")
        cluster.verbs("auto-leased", "undeploy")
        self.assertFalse(cluster.json("node", "show", "auto-leased")["spec"].get("lessee"))
        cluster.command("rollout status bios --wait")
        self.assertEqual(level_8.turns(cluster), {"flashed": "succeeded", "skipped": "skipped", "waiting": "succeeded"})

    def test_restore_backup_and_unseal_drives(self):
        cluster = self.cluster
        cluster.command(f"cluster restore cluster.backup --data-dir new --member-id 1 --address {address(API)}")
        cluster.start("api", data_dir="new")
        self.assert_chain_has_tip()
        cluster.command("cluster release --all --resume")
        self.assert_drives_unseal()

    def test_cache_uses_stored_source_settings(self):
        """No member runs, so only the file `source-settings` names the object store."""
        cluster = self.cluster
        requested = self.enterContext(web.serve(ORIGIN, {level_8.OBJECT_PATH: IMAGE}))
        cluster.start("image-cache")
        cluster.client_env = cluster.certificate_env("direct") | {"BESSEMER_API": cluster.url("image-cache")}
        cluster.cli("image", "prepare", level_8.OBJECT, "--checksum", IMAGE_SHA256)
        self.assertIn(level_8.OBJECT_PATH, requested)

    def test_sample_holds_sealed_drives(self):
        state = json.loads(Backup.read(self.cluster.dir / "cluster.backup").state)
        nodes = {node["name"]: node for node in state["nodes"].values()}
        for name, texts in self.facts["sealed"].items():
            stored = json.dumps(nodes[name]["deployment"])
            self.assertIn("sealed:v1:", stored, name)
            self.assertEqual([text for text in texts if text in stored], [], name)


class LevelOfSamples(ReleaseCase):
    """A sample `level-N` has the features that level N added, but the level of its release."""

    releases = ("2ab018ff",)

    def test_samples_have_level_8_from_their_first_event(self):
        for sample, data_dir in (("level-6", "original/log"), ("level-7", "log"), ("level-8", "log")):
            with self.subTest(sample), Cluster() as cluster:
                cluster.unpack(self.frozen / sample / "data.tar.zst")
                self.assertEqual(stored_events(cluster.dir / data_dir)[0]["event"]["data"]["feature_level"], 8)
