"""The current build opens the data directory, backup, export, image cache and sealed secrets of each release."""

import hashlib
import json

from harness import outputs
from harness.cluster import API, IMAGES, Cluster, Level5Cluster, address, url
from harness.compare import regressions
from harness.releases import ReleaseCase, read_json, since


class StoredDataCase(ReleaseCase):
    # The directory of the sample in the release, and the ports with which it was written.
    sample, api_port, images_port = ".", API, IMAGES
    cluster_class = Cluster

    def setUp(self):
        self.cluster = self.enterContext(self.cluster_class())
        self.cluster.unpack(self.frozen / self.sample / "data.tar.zst")
        # The cache deletes uploads that are older than a day.
        for upload in self.cluster.dir.glob("cache/uploads/*"):
            upload.touch()
        self.expected = self.frozen / self.sample / "expected"
        self.facts = read_json(self.expected / "facts.json")
        self.digests = self.facts.get("sha256") or {"tiny": self.facts["image_sha256"]}

    def start_restored(self):
        target = ("--data-dir", "restored", "--member-id", 1, "--address", address(self.api_port))
        self.cluster.cli("cluster", "restore", "cluster.backup", *target)
        self.cluster.start("api", data_dir="restored")

    def assert_deploys(self, name, image):
        """Checks the bytes on the disk, and returns how many were sent."""
        self.cluster.cli("node", "deploy", name, "--image", image, "--wait", "--timeout", 120)
        node = self.cluster.json("node", "show", name)
        with open(self.cluster.dir / "machines" / node["metadata"]["id"] / "disk.img", "rb") as disk:
            self.assertEqual(hashlib.sha256(disk.read(self.facts["image_bytes"])).hexdigest(), self.digests[image])
        return int(node["status"]["deployment"]["write"]["wire_bytes"])


class StoredData(StoredDataCase):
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
        self.start_restored()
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
        listed = json.dumps(read_json(self.expected / "image-list.json")).replace(url(self.images_port), url(IMAGES))
        self.assert_compatible(regressions(json.loads(listed), images, "image-list"))
        cluster.cli("image", "verify", "tiny")

        # The origin of the image is not running, so the bytes can only come from the frozen pack.
        cluster.start("conductor")
        self.assert_deploys("available-1", "tiny")

        # The directory now mixes the formats of both versions.
        cluster.stop("conductor")
        cluster.cli("cluster", "snapshot")
        cluster.stop("api")
        cluster.start("api")
        self.assertEqual(cluster.state("available-1"), "active")
        cluster.cli("event", "verify", "--against", self.facts["tip"])


class StagedAndUploaded(StoredDataCase):
    """Nodes with the number 1 are in the snapshot, and those with 2 only in the log."""

    releases = since("a985217")

    def free_node(self, number):
        self.cluster.cli("node", "provide", f"inspected-{number}", "--wait", "--timeout", 120)
        return f"inspected-{number}"

    def assert_images_deploy(self, number):
        self.cluster.start("conductor")
        whole = self.assert_deploys(f"available-{number}", "tiny")
        self.assertLess(self.assert_deploys(f"staged-{number}", "tiny"), whole / 2)
        self.assert_deploys(self.free_node(number), "uploaded")
        self.cluster.cli("event", "verify", "--against", self.facts["tip"])

    def test_deploy_staged_and_uploaded_images(self):
        self.cluster.start("api")
        self.cluster.start("image-cache")
        self.assert_images_deploy(1)

    def test_restore_backup_and_prepare_upload_again(self):
        self.start_restored()
        self.cluster.start("image-cache")
        self.cluster.cli("image", "evict", "uploaded", "--force")
        upload = (self.facts["upload"], "--checksum", self.digests["uploaded"])
        self.cluster.cli("image", "prepare", *upload, "--name", "uploaded")
        self.assert_images_deploy(2)


class Level5(StoredData, StagedAndUploaded):
    """A second sample of a985217, with the commands and fields that feature level 5 added."""

    releases = ("a985217",)
    sample, api_port, images_port = "level-5", Level5Cluster.api_port, Level5Cluster.images_port
    cluster_class = Level5Cluster

    def free_node(self, number):
        # The agent that fast track kept on this machine no longer runs.
        self.cluster.cli("node", "power", "off", f"idle-{number}", "--wait", "--timeout", 60)
        return f"idle-{number}"

    def test_apply_plans_no_change(self):
        self.cluster.start("api")
        plan = self.cluster.json("apply", "--dry-run", "-f", "fleet.yaml")
        self.assert_compatible(regressions(read_json(self.expected / "apply-plan.json"), plan, "plan"))
