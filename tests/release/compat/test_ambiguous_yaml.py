"""`bessemer apply` rebuilds a machine only if its manifest changed, whichever release read it."""

from harness.cluster import Cluster
from harness.corrections import corrected
from harness.releases import ReleaseCase

# The nodes and claims whose deployments contain `release: 22.10`.
WITH_RELEASE = {"trailing-zero", "host-numbers", "claim-numbers"}
CHANGED_SECRETS = "test_ambiguous_yaml: changed Metal3 Secrets"


def released(release):
    """Returns the results of the release's own `apply`, by case."""
    return {CHANGED_SECRETS: {"rebuilds": release in ("0695960", "a985217")}}


class AmbiguousYaml(ReleaseCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = cls.enterClassContext(Cluster())
        cls.cluster.unpack(cls.frozen / "ambiguous-yaml/data.tar.zst")
        cls.cluster.start("api")

    def plan(self, old="", new="", *options):
        """Returns the steps of each node and claim after `old` is replaced in the manifests."""
        plan = {}
        for name in ("native.yaml", "metal3.yaml"):
            text = (self.frozen / "ambiguous-yaml" / name).read_text(encoding="utf-8")
            manifest = self.cluster.write(name, text.replace(old, new))
            items = self.cluster.json("apply", "--dry-run", *options, "-f", manifest)
            self.assertTrue(items)
            plan |= {item["name"]: item["steps"] for item in items}
        return plan

    def rebuilt(self, old, new, *options):
        return {name for name, steps in self.plan(old, new, *options).items() if "OVER WHAT RUNS" in " ".join(steps)}

    def assert_rebuilt(self, old, new, changed):
        # Only `--reinstall` compares the frozen digests of Metal3 hosts and claims.
        self.assertEqual(self.rebuilt(old, new, "--reinstall"), changed)
        metal3 = corrected(self.frozen.name, CHANGED_SECRETS, released(self.frozen.name)[CHANGED_SECRETS])
        native = {name for name in changed if not name.startswith(("host-", "claim-"))}
        self.assertEqual(self.rebuilt(old, new), changed if metal3["rebuilds"] else native)

    def test_apply_plans_no_change(self):
        for options in ([], ["--reinstall"]):
            plan = self.plan("", "", *options)
            self.assert_compatible([f"{name} {options}: {steps}" for name, steps in plan.items() if steps])

    def test_apply_plans_rebuild_for_changed_text(self):
        deployed = {name for name in self.plan() if not name.startswith("pool-")}
        self.assert_rebuilt("edition: first", "edition: second", deployed)

    def test_apply_plans_rebuild_for_changed_number(self):
        self.assert_rebuilt("release: 22.10", "release: 22.20", WITH_RELEASE)

    def test_apply_plans_rebuild_for_dropped_zero_if_it_was_deployed(self):
        # 0695960 deployed 22.10 as 22.1, so its machines already have the new value.
        expected = set() if self.frozen.name == "0695960" else WITH_RELEASE
        self.assert_rebuilt("release: 22.10", "release: 22.1", expected)
