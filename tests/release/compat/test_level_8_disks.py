"""Feature level 8 converts the disks and systems that level 7 has recorded."""

import hashlib

from harness.releases import ReleaseCase, read_json
from harness.sealed import SealedCluster
from samples.common import MIB, origin
from samples.level_7 import USER_DATA, Sample

# isort: split
from tests.testbed.processes import kill

FAILED, REFUSED = 1, 2

HELD = ("surveyed", "written", "rebuilding")
WITH_CHOSEN_DISK = ("writing", "written", "rebuilding")
UNFINISHED = ("surveyed", *WITH_CHOSEN_DISK)
AT_REST = ("hinted", "unhinted", "adopted", "root-replaced", "disk-replaced", "disk-removed")
DECOY = "a-disk"


class Cluster(SealedCluster):
    """Keeps its processes by name, so that a test can end a resumed agent."""

    def __init__(self):
        self.spawned = {}
        super().__init__()

    def spawn(self, name, *arguments, **options):
        self.spawned[name] = super().spawn(name, *arguments, **options)
        return self.spawned[name]


class Level8Disks(ReleaseCase):
    # The samples of later releases need no conversion.
    releases = ("37c133d1",)

    def setUp(self):
        sample = self.frozen / "level-7"
        self.cluster = self.enterContext(Cluster())
        self.cluster.open_sample(sample)
        self.facts = read_json(sample / "facts.json")
        self.nodes = read_json(sample / "expected.json")["admin"]["nodes"]
        self.insert_disk = Sample(self.cluster).insert_disk
        self.enterContext(origin())
        self.cluster.start("api", data_dir="snapshot")
        self.cluster.start("image-cache")
        self.cluster.start("conductor")
        self.cluster.wait_until(lambda: self.level() >= 8, "feature level 8")

    def level(self):
        return int(self.cluster.json("cluster", "status")["versions"]["feature_level"])

    def status(self, node):
        return self.cluster.json("node", "show", node)["status"]

    def disk(self, node, bay):
        return self.cluster.machine(self.nodes[node]["metadata"]["id"]) / f"{bay}.img"

    def read(self, node, bay, size):
        with open(self.disk(node, bay), "rb") as disk:
            return disk.read(size)

    def add_decoy(self, node):
        """Adds a blank disk that a node without a record would choose, also by the hint `<in> -disk`."""
        self.insert_disk(node, DECOY)
        with open(self.disk(node, DECOY), "r+b") as disk:
            disk.truncate(self.disk(node, "disk").stat().st_size)

    def change_system(self, node):
        """Makes another write of the same image visible."""
        with open(self.disk(node, "disk"), "r+b") as disk:
            disk.seek(self.facts["image_bytes"] - 7)
            disk.write(b"changed")

    def assert_blank(self, node, *bays):
        for bay in bays:
            self.assertFalse(any(self.read(node, bay, MIB)), f"{bay} of {node} is not blank")

    def assert_has_user_data(self, node):
        self.assertTrue(self.read(node, "data", len(USER_DATA)) == USER_DATA, f"{node} has lost its data")

    def assert_runs_image(self, node):
        self.assertEqual(self.cluster.state(node), "active", node)
        written = self.read(node, "disk", self.facts["image_bytes"])
        # A config drive adds the second entry to the partition table.
        image = written[:462] + bytes(16) + written[478:]
        self.assertEqual(hashlib.sha256(image).hexdigest(), self.facts["image_sha256"], node)

    def assert_report(self, node, **outcomes):
        media = self.cluster.json("node", "erase-report", node)["media"]
        expected = [(f"{node}-{name}", outcome) for name, outcome in outcomes.items()]
        self.assertCountEqual([(it["serial"], it["outcome"]) for it in media], expected)

    def test_deployments_finish_and_rebuild_on_their_disks(self):
        cluster = self.cluster
        self.assertEqual({cluster.state(node) for node in HELD}, {"deploy hold"})
        self.assertIn(cluster.state("writing"), ("wait call-back", "deploying"))
        self.change_system("rebuilding")
        for node in WITH_CHOSEN_DISK:
            self.add_decoy(node)
        for node in UNFINISHED:
            cluster.resume_agent(node)
        with cluster.caller("red"):
            cluster.verbs(" ".join(HELD), "unhold")
        Sample(cluster).await_operations("writing")
        for node in UNFINISHED:
            self.assert_runs_image(node)
            self.change_system(node)
            # The conductor powers off only the agents that it has started.
            kill(cluster.spawned[f"agent-{node}"])

        self.add_decoy("surveyed")
        with cluster.caller("red"):
            cluster.verbs(" ".join(UNFINISHED), "rebuild --reset deploy-steps")
        for node in UNFINISHED:
            self.assert_runs_image(node)
            self.assert_blank(node, DECOY)
        for node in ("surveyed", "writing", "written"):
            self.assert_blank(node, "data")
        self.assert_has_user_data("rebuilding")

    def test_repair_after_snapshot_and_restart(self):
        self.check_snapshot_and_restart()
        # These share a cluster to save time.
        for check in self.check_cleaning, self.check_replaced_root_disks, self.check_deployment_without_cleaning:
            with self.subTest(check.__name__):
                check()
        with self.cluster.caller("audrey"):
            self.cluster.cli("event", "verify", "--against", self.facts["tip"])

    def check_snapshot_and_restart(self):
        def records():
            # The conductor may claim a node again at any time.
            return {node: self.status(node) | {"claim": None} for node in AT_REST}

        before = records()
        self.cluster.cli("cluster", "snapshot")
        self.cluster.stop("api")
        self.cluster.start("api", data_dir="snapshot")
        self.assertGreaterEqual(self.level(), 8)
        self.assertEqual(records(), before)

    def check_cleaning(self):
        cluster = self.cluster
        for node in ("disk-replaced", "disk-removed"):
            self.assertEqual(cluster.state(node), "clean failed")
            self.assertTrue(any(self.read(node, "disk", 512)), node)
        self.insert_disk("disk-replaced", "data", USER_DATA, serial="new")
        cluster.verbs("disk-replaced", "manage", "provide")
        status = self.status("disk-replaced")
        self.assertEqual(status["provision_state"], "available")
        self.assert_blank("disk-replaced", "disk", "data")
        self.assert_report("disk-replaced", disk="erased", new="erased", data="skipped")
        self.assertRegex("\n".join(status["warnings"]), "unerased.*serial disk-replaced-data")

        # The conversion must not take an empty bay for a replacement.
        cluster.verbs("disk-removed", "manage")
        cluster.verbs("disk-removed", "provide", status=FAILED)
        self.assertEqual(self.status("disk-removed")["failure_reason"], "DISKS_MISSING")
        self.assert_blank("disk-removed", "disk")
        self.assert_report("disk-removed", disk="erased", data="failed")

    def check_replaced_root_disks(self):
        cluster = self.cluster
        cluster.verbs("root-replaced", "abort", status=REFUSED)
        # Its hint is the serial number of the disk that has left, and excludes the replacement.
        cluster.verbs("root-replaced", "rebuild", status=FAILED)
        self.assertEqual(self.status("root-replaced")["failure_reason"], "ROOT_DISK_CHANGED")
        self.assert_blank("root-replaced", "disk")
        cluster.verbs("root-replaced", "rebuild --root-device serial=root-replaced-new")

        self.insert_disk("unhinted", "disk", serial="new")
        cluster.verbs("unhinted", "rebuild")
        for node in ("root-replaced", "unhinted"):
            self.assert_runs_image(node)
            self.assert_has_user_data(node)

    def check_deployment_without_cleaning(self):
        for node in ("hinted", "adopted"):
            self.add_decoy(node)
            self.change_system(node)
        self.cluster.command("node set hinted adopted --automated-clean false")
        self.cluster.verbs("hinted adopted", "undeploy", "deploy --image tiny")
        for node in ("hinted", "adopted"):
            self.assert_runs_image(node)
            self.assert_blank(node, DECOY)
            self.assert_has_user_data(node)
