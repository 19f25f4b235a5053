"""The current build converts a release's data once, and refuses a log whose events are missing."""

import json
import shutil

from harness.cluster import Cluster, Level5Cluster, toml_document
from harness.history import blocks, revision_of, stored_events
from harness.releases import ReleaseCase, read_json
from samples.oracle import feature_level

LEVEL = 9
REMEDY = "Start the earlier release once"

# By sample: a data directory without a snapshot. Not every release has each.
LOGS = {"deployments": "member", "replay": "member", "level-5": "log-only", "level-6": "original/log", "level-7": "log"}


class Conversion(ReleaseCase):
    def test_history_gains_one_raise_of_the_level(self):
        cluster = self.enterContext(Cluster())
        cluster.unpack(self.frozen / "data.tar.zst")
        tip = read_json(self.frozen / "expected/facts.json")["tip"]
        for _ in range(2):
            cluster.start("api")
            cluster.wait_until(lambda: feature_level(cluster) == LEVEL, f"feature level {LEVEL}")
            cluster.stop("api")
        added = [it["event"] for it in stored_events(cluster.dir / "member") if it["revision"] > revision_of(tip)]
        raises = [event["data"]["to"] for event in added if event["type"] == "cluster.feature_level_raised"]
        self.assertEqual(raises, [LEVEL])


class MissingEvents(ReleaseCase):
    def test_member_exits_and_keeps_the_log(self):
        for sample, data_dir in LOGS.items():
            if (self.frozen / sample).exists():
                with self.subTest(sample), Cluster() as cluster:
                    self.assert_refused(cluster, sample, data_dir)

    def assert_refused(self, cluster, sample, data_dir):
        cluster.unpack(self.frozen / sample / "data.tar.zst")
        directory = cluster.dir / data_dir
        # Some samples were frozen without these.
        for derived in ("events", "index"):
            shutil.rmtree(directory / derived, ignore_errors=True)
        # A segment ends with reserved space.
        written = {file: file.read_bytes().rstrip(b"\0") for file in directory.glob("log/log-*")}
        self.assertTrue(written)

        config = cluster.config("api") | {"data_dir": data_dir}
        if sample == "level-5":
            config |= Level5Cluster.stored_settings("api")
        result = cluster.run("bessemer-api", "--config", cluster.write("api.toml", toml_document(config)))
        self.assertNotEqual(result.returncode, 0)
        self.assertIn(REMEDY, result.stderr)
        self.assertEqual([file.name for file, old in written.items() if not file.read_bytes().startswith(old)], [])


class OlderEventFiles(ReleaseCase):
    """After an orderly stop, the log's last commands have no effect if their events are not stored."""

    def test_commands_without_events_are_saved_and_reported(self):
        cluster = self.enterContext(Cluster())
        cluster.unpack(self.frozen / "data.tar.zst")
        directory = cluster.dir / "member"
        whole = stored_events(directory)
        shutil.rmtree(directory / "index")
        file = max(directory.glob("events/*"))
        content = file.read_bytes()
        start, _ = list(blocks(content))[-1]
        file.write_bytes(content[:start])
        lost = {it["command_id"] for it in whole[len(stored_events(directory)) :]}
        self.assertTrue(lost)

        cluster.start("api")
        cluster.wait_until(lambda: feature_level(cluster) == LEVEL, f"feature level {LEVEL}")
        saved = directory / "unapplied-commands.jsonl"
        self.assertLessEqual(lost, {json.loads(line)["command"]["id"] for line in saved.read_text().splitlines()})
        self.assertIn(saved.name, self.findings(cluster))
        saved.unlink()
        self.assertNotIn(saved.name, self.findings(cluster))

    def findings(self, cluster):
        found = cluster.run("bessemer", "doctor", env=cluster.client_env).stdout
        self.assertIn("members", found)
        return found
