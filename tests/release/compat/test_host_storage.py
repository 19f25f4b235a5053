"""The current build restores a release's compressed backup, and continues its trimmed stream."""

import json

from harness import clock, nats
from harness.cluster import API, Cluster, address
from harness.compare import regressions
from harness.corrections import read_corrected
from harness.namespace import run_isolated
from harness.releases import ReleaseCase, since
from harness.three_hosts import ThreeHosts


class HostStorage(ReleaseCase):
    releases = since("37c133d1")

    def setUp(self):
        self.cluster = self.enterContext(Cluster())
        self.cluster.unpack(self.frozen / "host-storage/data.tar.zst")
        self.expected = read_corrected(self.frozen / "host-storage/expected.json")
        self.cluster.env |= clock.starting_at(self.expected["time"])

    def test_restore_compressed_backup(self):
        cluster = self.cluster
        (backup,) = cluster.dir.glob("one/var/backups/*.backup")
        self.assertEqual(json.loads(backup.read_bytes().partition(b"\n")[0])["version"], 2)
        cluster.cli("cluster", "restore", backup, "--data-dir=member", "--member-id=1", "--address", address(API))
        cluster.start("api")
        self.assert_compatible(regressions(self.expected["nodes"], cluster.json("node", "list")))
        cluster.cli("event", "verify", "--against", self.expected["tip"])

    def test_trimmed_events_are_not_published_again(self):
        cluster, subject = self.cluster, self.expected["subject"]
        site, etc = ThreeHosts(cluster), cluster.dir / "one/etc"
        frozen_revision = int(self.expected["tip"].partition("@")[2])

        def scenario():
            with site:
                site.start("one")
                cluster.cli("node", "set", "trimmed", "--description=changed")
                cluster.wait_until(lambda: subject in nats.messages_by_subject(etc, nats.EVENTS), "the next event")
                self.assertIn(f"cursors.{subject}", nats.messages_by_subject(etc, nats.CURSORS))
                self.assertGreater(nats.first_event(etc, subject)["revision"], frozen_revision)

        run_isolated(scenario)
