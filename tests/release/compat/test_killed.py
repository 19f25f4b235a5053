"""The current build opens a site that was killed under load, with writes that have no stored event."""

import json

from harness import clock, outputs
from harness.compare import regressions
from harness.history import stored_events
from harness.releases import ReleaseCase, read_json
from harness.three_members import MEMBERS, ThreeMembers
from samples import killed
from samples.common import IMAGE, origin


class Killed(ReleaseCase):
    def setUp(self):
        self.sample = self.frozen / "killed"
        self.facts = read_json(self.sample / "facts.json")
        self.cluster = self.enterContext(ThreeMembers())
        self.cluster.unpack(self.sample / "data.tar.zst")
        self.cluster.env |= clock.starting_at(self.facts["time"])

    def nodes(self):
        return {node["metadata"]["name"]: node for node in self.cluster.json("node", "list")}

    def test_open_and_continue(self):
        self.cluster.start_members()
        # These share a cluster to save time. Only the last one starts a conductor.
        for check in self.check_writes, self.check_tips, self.check_past_nodes, self.check_operations:
            with self.subTest(check.__name__):
                check()

    def check_writes(self):
        for member in MEMBERS:
            nodes = self.cluster.json("node", "list", members=[member])
            self.assert_compatible(regressions(self.facts["acknowledged"], killed.written(nodes), member))
        # A write that was never acknowledged may be missing.
        restarted = {it["metadata"]["name"]: it["spec"] for it in read_json(self.sample / "node-list.json")}
        certain = {name: restarted[name] for name in (*self.facts["deployed"], *self.facts["refused"])}
        self.assert_compatible(regressions(certain, {name: it["spec"] for name, it in self.nodes().items()}))

    def check_tips(self):
        for member in MEMBERS:
            for tip in self.facts["tips"]:
                self.cluster.cli("event", "verify", "--against", tip, members=[member])

    def check_past_nodes(self):
        self.assert_compatible(outputs.compare_with_newest_revisions(self.cluster))

    def check_operations(self):
        cluster = self.cluster
        self.enterContext(origin())
        cluster.start("image-cache")
        # First, or a machine that the conductor has just booted would get a second agent.
        cluster.resume_agents(node for name, node in self.nodes().items() if name in self.facts["running"])
        cluster.start("conductor")
        held = {hold["name"] for hold in cluster.json("cluster", "holds")}

        def running():
            return {name for name, node in self.nodes().items() if node["status"].get("target_provision_state")}

        cluster.wait_until(lambda: running() <= held, "each operation to end or be held")
        nodes = self.nodes()
        self.assertEqual(nodes["unmanaged"]["status"]["provision_state"], "enroll")
        for name in set(self.facts["deployed"]) - held:
            self.assertEqual(nodes[name]["status"]["provision_state"], "active", nodes[name]["status"])
            with open(cluster.machine(nodes[name]["metadata"]["id"]) / "disk.img", "rb") as disk:
                self.assertTrue(disk.read(len(IMAGE)) == IMAGE, f"{name} lacks the image")
        # Only an order after the last stored event may cause a hold.
        self.assertLessEqual(held, set(self.facts["running"]))
        cluster.cli("event", "verify", "--against", self.facts["tips"][-1])

    def test_sample_lacks_events_and_has_unequal_snapshots(self):
        events = json.dumps([stored_events(self.cluster.dir / member) for member in MEMBERS])
        self.assertTrue(self.facts["without_event"])
        self.assertEqual([value for value in self.facts["without_event"] if json.dumps(value) in events], [])
        snapshots = sorted(self.cluster.dir.glob("api-*/snapshot-*"))
        self.assertEqual([file.parent.name for file in snapshots], ["api-1", "api-2"])
        self.assertLess(*(read_json(file)["tip"]["revision"] for file in snapshots))
