"""The current build opens the data directory, backup, export, image cache and sealed secrets of each release."""

import hashlib

from harness import outputs
from harness.cluster import API, Cluster, address
from harness.compare import regressions
from harness.releases import ReleaseCase, per_release, read_json

load_tests = per_release(globals())


class StoredData(ReleaseCase):
    def setUp(self):
        self.cluster = self.enterContext(Cluster())
        self.cluster.unpack(self.frozen / "data.tar.zst")
        self.expected = self.frozen / "expected"
        self.facts = read_json(self.expected / "facts.json")

    def assert_outputs_unchanged(self):
        self.assert_compatible(outputs.compare(self.cluster, self.expected))
        past = self.facts["node_at"]
        node = self.cluster.json("node", "show", past["node"], "--at", past["revision"])
        self.assert_compatible(regressions(read_json(self.expected / "node-at.json"), node, "node-at"))
        self.cluster.cli("event", "verify", "--against", self.facts["tip"])

    def assert_secrets_unseal(self):
        log = self.cluster.dir / "ipmi-passwords"
        for node, password in self.facts["passwords"].items():
            log.write_text("")
            self.cluster.cli("node", "power", "reboot", node, "--wait", "--timeout", 60)
            self.assertIn(password, log.read_text().split(), node)

    def test_open_data_directory_and_unseal_secrets(self):
        self.cluster.start("api")
        self.assert_outputs_unchanged()
        self.cluster.start("conductor")
        self.assert_secrets_unseal()

    def test_restore_backup_and_unseal_secrets(self):
        target = ("--data-dir", "restored", "--member-id", 1, "--address", address(API))
        self.cluster.cli("cluster", "restore", "cluster.backup", *target)
        self.cluster.start("api", data_dir="restored")
        self.assert_outputs_unchanged()
        self.cluster.start("conductor")
        self.assert_secrets_unseal()

    def test_verify_export(self):
        self.cluster.cli("event", "verify", "--file", "events.jsonl", "--against", self.facts["tip"])

    def test_verify_rejects_altered_export(self):
        export = (self.cluster.dir / "events.jsonl").read_text(encoding="utf-8")
        self.assertIn("rack 7", export)
        altered = self.cluster.write("altered.jsonl", export.replace("rack 7", "rack 8"))
        self.cluster.cli("event", "verify", "--file", altered, "--against", self.facts["tip"], status=1)

    def test_deploy_cached_image_then_snapshot_and_restart(self):
        cluster = self.cluster
        cluster.start("api")
        cluster.start("image-cache")
        images = cluster.json("image", "list")
        self.assert_compatible(regressions(read_json(self.expected / "image-list.json"), images, "image-list"))
        cluster.cli("image", "verify", "tiny")

        # The origin of the image is not running, so the bytes can only come from the frozen pack.
        cluster.start("conductor")
        cluster.cli("node", "deploy", "available-1", "--image", "tiny", "--wait", "--timeout", 120)
        node = cluster.json("node", "show", "available-1")["metadata"]["id"]
        with open(cluster.dir / "machines" / node / "disk.img", "rb") as disk:
            written = hashlib.sha256(disk.read(self.facts["image_bytes"])).hexdigest()
        self.assertEqual(written, self.facts["image_sha256"])

        # The directory now mixes the formats of both versions.
        cluster.stop("conductor")
        cluster.cli("cluster", "snapshot")
        cluster.stop("api")
        cluster.start("api")
        self.assertEqual(cluster.state("available-1"), "active")
        cluster.cli("event", "verify", "--against", self.facts["tip"])
