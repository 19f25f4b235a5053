"""The commands that a release rejected stay without effect, and its regular expressions match as before."""

from harness import raft_log
from harness.cluster import Cluster
from harness.releases import ReleaseCase, before, read_json


class Replay(ReleaseCase):
    releases = before("2ab018ff")

    def setUp(self):
        self.cluster = self.enterContext(Cluster())
        self.cluster.unpack(self.frozen / "replay/data.tar.zst")
        self.facts = read_json(self.frozen / "replay/facts.json")
        self.assertEqual(list(self.cluster.dir.glob("member/snapshot-*")), [])

    def traits(self, node):
        return sorted(self.cluster.json("node", "show", node)["spec"].get("traits", []))

    def assert_opens(self):
        self.cluster.start("api")
        self.cluster.cli("event", "export", "events.jsonl")
        events = (self.cluster.dir / "events.jsonl").read_text(encoding="utf-8")
        actors = [actor for actor in ("anna", *self.facts["rejected"]) if f'"actor":"{actor}"' in events]
        self.assertEqual(actors, ["anna"], "a rejected command has events")
        self.cluster.cli("event", "verify", "--against", self.facts["tip"])
        self.assertEqual((self.traits("matching"), self.traits("other")), (self.facts["traits"], []))

    def test_log_holds_rejected_commands(self):
        commands = raft_log.commands_by_actor(self.cluster.dir / "member")
        self.assertTrue(self.facts["rejected"])
        self.assertLessEqual(set(self.facts["rejected"]), set(commands))
        self.assertIn("management.clear_job_queue", str(commands["clear-job-queue"]))
        self.assertEqual("clear-job-queue" in self.facts["rejected"], self.frozen.name == "0695960")

    def test_open_then_inspect(self):
        self.assert_opens()
        self.cluster.start("conductor")
        self.cluster.cli("node", "set", "other", "--extra", f"label={self.facts['label']}")
        self.cluster.cli("node", "inspect", "other", "--wait", "--timeout", 120)
        self.assertEqual(self.traits("other"), self.facts["traits"])
