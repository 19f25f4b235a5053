"""The current build opens a site that has run every earlier release in turn."""

from harness import outputs
from harness.compare import regressions
from harness.corrections import read_corrected
from harness.history import revision_of, stored_events
from harness.releases import RELEASES, ReleaseCase, read_json
from harness.three_members import MEMBERS, SealedMembers
from samples.common import origin
from samples.level_7 import BY_URL, USER_DATA

REFUSED = 2


class Upgraded(ReleaseCase):
    releases = ("2ab018ff",)

    def setUp(self):
        self.sample = self.frozen / "upgraded"
        self.tips = read_json(self.sample / "facts.json")["tips"]
        self.cluster = self.enterContext(SealedMembers())
        self.cluster.open_sample(self.sample)

    def test_open_and_continue(self):
        self.cluster.start_members()
        # These share a cluster to save time. Only the last one starts a conductor.
        for check in self.check_outputs, self.check_tips, self.check_past_nodes, self.check_new_work:
            with self.subTest(check.__name__):
                check()

    def check_outputs(self):
        self.assert_compatible(regressions(read_corrected(self.sample / "expected.json"), self.cluster.outputs()))

    def check_tips(self):
        for member in MEMBERS:
            for tip in self.tips.values():
                self.cluster.cli("event", "verify", "--against", tip, members=[member])

    def check_past_nodes(self):
        self.assert_compatible(outputs.compare_with_newest_revisions(self.cluster))
        for number, tip in enumerate(self.tips.values(), 1):
            node = self.cluster.json("node", "show", f"re-leased-{number}", "--at", revision_of(tip))
            self.assertEqual((node["spec"]["lessee"], node["status"]["provision_state"]), ("red", "active"), number)

    def check_new_work(self):
        """Rebuilds a system of each release, which keeps the data on the other disk."""
        cluster = self.cluster
        self.enterContext(origin())
        cluster.start("image-cache")
        cluster.start("conductor")
        self.assertEqual(cluster.json("operation", "list", "--state=running"), [])
        leased = [f"leased-{number}" for number in range(1, len(self.tips) + 1)]
        with cluster.caller("red"):
            cluster.verbs(" ".join(leased), f"rebuild {BY_URL}")
        for node in leased:
            with open(cluster.machine_of(node) / "data.img", "rb") as disk:
                self.assertTrue(disk.read(len(USER_DATA)) == USER_DATA, f"{node} has lost its data")
        with cluster.caller("blue"):
            # The first node got its new lessee at level 5, which did not keep tenants apart.
            for number in range(2, len(self.tips)):
                cluster.verbs(f"re-leased-{number}", f"rebuild {BY_URL}", status=REFUSED)

    def test_sample_holds_every_level_and_unequal_snapshots(self):
        self.assertEqual(tuple(self.tips), RELEASES[: len(self.tips)])
        events = [record["event"] for record in stored_events(self.cluster.dir / "api-3")]
        raises = [event["data"]["to"] for event in events if event["type"] == "cluster.feature_level_raised"]
        self.assertEqual(raises, [5, 6, 7, 8])
        snapshots = {file.parent.name: read_json(file) for file in self.cluster.dir.glob("api-*/snapshot-*")}
        self.assertEqual({name: it["feature_level"] for name, it in snapshots.items()}, {"api-1": 4, "api-2": 7})
