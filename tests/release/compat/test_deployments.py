"""The current build opens frozen deployments, and `bessemer apply` recognises them."""

import itertools

from harness import outputs
from harness.cluster import Cluster
from harness.corrections import corrected
from harness.releases import ReleaseCase, read_json

MANIFESTS = ("native.yaml", "metal3.yaml")
CHANGED_HINTS = "test_deployments: changed root device hints of a Metal3 host"


def released(release):
    """Returns the results of the release's own `apply`, by case."""
    return {CHANGED_HINTS: {"metal3-host": "rebuild" if release in ("0695960", "a985217") else "update"}}


class Deployments(ReleaseCase):
    def setUp(self):
        self.sample = self.frozen / "deployments"
        self.cluster = self.enterContext(Cluster())
        self.cluster.unpack(self.sample / "data.tar.zst")
        self.assertEqual(list(self.cluster.dir.glob("member/snapshot-*")), [])

    def test_open_data_directory(self):
        self.cluster.start("api")
        self.assert_compatible(outputs.compare(self.cluster, self.sample / "expected"))
        self.cluster.cli("event", "verify", "--against", read_json(self.sample / "expected/facts.json")["tip"])

    def plan(self, manifest, *options):
        items = self.cluster.json("apply", "--dry-run", *options, "-f", manifest)
        return {item["name"]: item["steps"] for item in items}

    def changes(self, manifest, old, new, *options):
        """Maps each node that changes after `old` is replaced to `rebuild` or `update`."""
        text = (self.sample / manifest).read_text(encoding="utf-8").replace(old, new)
        plan = self.plan(self.cluster.write(manifest, text), *options)
        return {
            name: "rebuild" if any("deploy" in step or "rebuild" in step for step in steps) else "update"
            for name, steps in plan.items()
            if steps
        }

    def test_apply_plans_no_change(self):
        self.cluster.start("api")
        # Only `--reinstall` compares the frozen digests of Metal3 hosts.
        for manifest, options in itertools.product(MANIFESTS, ([], ["--reinstall"])):
            plan = self.plan(self.sample / manifest, *options)
            self.assertTrue(plan)
            self.assertEqual({name: steps for name, steps in plan.items() if steps}, {}, (manifest, options))

    def test_apply_plans_rebuild_for_planted_change(self):
        self.cluster.start("api")
        native = ("native.yaml", "hostname: bootc", "hostname: other")
        self.assertEqual(self.changes(*native), {"bootc": "rebuild"})
        self.assertEqual(self.changes(*native, "--reinstall"), {"bootc": "rebuild"})

        metal3 = ("metal3.yaml", "minSizeGigabytes: 1", "minSizeGigabytes: 2")
        expected = corrected(self.frozen.name, CHANGED_HINTS, released(self.frozen.name)[CHANGED_HINTS])
        self.assertEqual(self.changes(*metal3), expected)
        # The run would be refused: the sample's network data is for no card of this host.
        self.assertEqual(self.changes(*metal3, "--reinstall", "--strict=false"), {"metal3-host": "rebuild"})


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
