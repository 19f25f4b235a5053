"""The current build replays frozen deployment commands, and `bessemer apply` recognises frozen deployments."""

import shutil

from harness import outputs
from harness.cluster import Cluster
from harness.releases import ReleaseCase, per_release, read_json

load_tests = per_release(globals())

MANIFESTS = ("native.yaml", "metal3.yaml")


class Deployments(ReleaseCase):
    def setUp(self):
        self.sample = self.frozen / "deployments"
        self.cluster = self.enterContext(Cluster())
        self.cluster.unpack(self.sample / "data.tar.zst")
        self.assertEqual(list(self.cluster.dir.glob("member/snapshot-*")), [])

    def assert_replayed(self):
        self.cluster.start("api")
        self.assert_compatible(outputs.compare(self.cluster, self.sample / "expected"))
        self.cluster.cli("event", "verify", "--against", read_json(self.sample / "expected/facts.json")["tip"])

    def plan(self, manifest):
        items = self.cluster.json("apply", "--dry-run", "--reinstall", "-f", manifest)
        return {item["name"]: item["steps"] for item in items}

    def test_replay_log_against_stored_events(self):
        self.assert_replayed()

    def test_replay_log_without_events_and_index(self):
        for derived in ("events", "index"):
            shutil.rmtree(self.cluster.dir / "member" / derived)
        self.assert_replayed()

    def test_apply_plans_no_change(self):
        self.cluster.start("api")
        for manifest in MANIFESTS:
            plan = self.plan(self.sample / manifest)
            self.assertTrue(plan)
            self.assertEqual({name: steps for name, steps in plan.items() if steps}, {}, manifest)

    def test_apply_plans_rebuild_for_planted_change(self):
        self.cluster.start("api")
        for manifest, old, new, node in (
            ("native.yaml", "hostname: bootc", "hostname: other", "bootc"),
            ("metal3.yaml", "minSizeGigabytes: 1", "minSizeGigabytes: 2", "metal3-host"),
        ):
            text = (self.sample / manifest).read_text(encoding="utf-8").replace(old, new)
            plan = self.plan(self.cluster.write(manifest, text))
            self.assertEqual([name for name, steps in plan.items() if steps], [node])
            self.assertTrue(any("deploy" in step or "rebuild" in step for step in plan[node]), plan[node])


class Coverage(ReleaseCase):
    def test_sample_has_config_drive_with_every_deploy_interface(self):
        nodes = read_json(self.frozen / "deployments/expected/node-list.json")
        specs = {it["metadata"]["name"]: it["status"].get("deployment", {}).get("spec") for it in nodes}
        for interface in ("direct", "custom-agent", "ramdisk", "ansible", "bootc", "anaconda"):
            drives = [spec.get("config_drive") for spec in specs.values() if spec["deploy_interface"] == interface]
            self.assertTrue(any(drives), interface)
        # `noop` takes no config drive, and a node reports the interface that `autodetect` has chosen.
        self.assertEqual(specs["noop"]["deploy_interface"], "noop")
        self.assertEqual(specs["autodetect"]["deploy_interface"], "ramdisk")
