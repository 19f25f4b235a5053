"""A crash can end the event files at any block, or inside one. The log then supplies the rest."""

import json
import os
import shutil

from harness.cluster import Cluster
from harness.history import blocks, stored_events
from harness.releases import ReleaseCase, read_json
from test_conversion import REMEDY

# This member has no snapshot, so none of its events was synced.
MEMBER = "api-3"

# The suite `cuts` tries every block. Otherwise these are counted from the end.
SAMPLE = (1, 2, 3, 10, 30)


def log_of(data_dir):
    return {file.name: file.read_bytes() for file in data_dir.glob("log/log-*")}


def middle(block):
    return sum(block) // 2


class Cuts(ReleaseCase):
    def unpack(self):
        """Returns a cluster with the killed site, and the blocks of the member's events."""
        cluster = self.enterContext(Cluster())
        cluster.unpack(self.frozen / "killed/data.tar.zst")
        (file,) = (cluster.dir / MEMBER).glob("events/*")
        return cluster, list(blocks(file.read_bytes()))

    def cut(self, cluster, length):
        copy = cluster.dir / "cut"
        shutil.rmtree(copy, ignore_errors=True)
        shutil.copytree(cluster.dir / MEMBER, copy)
        (file,) = copy.glob("events/*")
        file.write_bytes(file.read_bytes()[:length])
        return copy

    def recover(self, cluster, length):
        """Returns the events that a cut leaves, those after the conversion, and what the clients wrote."""
        copy = self.cut(cluster, length)
        before = stored_events(copy)
        cluster.cli("cluster", "recover", "--data-dir", copy)
        (snapshot,) = copy.glob("snapshot-*")
        nodes = [record["node"] for record in read_json(snapshot)["records"].values()]
        return before, stored_events(copy), {it["id"]: (it["name"], it["spec"].get("extra")) for it in nodes}

    def test_no_cut_loses_a_write_or_changes_a_whole_command(self):
        cluster, (_, second, *later) = self.unpack()
        _, _, written = self.recover(cluster, None)
        self.assertGreater(len(written), 10)
        chosen = later if os.environ.get("BESSEMER_ALL_CUTS") else [later[-it] for it in SAMPLE]
        cuts = [(second[0], False), *((it[0], False) for it in chosen), *((middle(it), True) for it in chosen)]
        for length, is_torn in cuts:
            with self.subTest(length=length):
                before, after, found = self.recover(cluster, length)
                self.assertEqual(found, written)
                if is_torn:
                    before = [it for it in before if it["command_id"] != before[-1]["command_id"]]
                self.assertEqual(json.dumps(after[: len(before)]), json.dumps(before))

    def test_cut_that_leaves_no_event_is_refused_and_keeps_the_log(self):
        cluster, (first, second, *_) = self.unpack()
        log = log_of(cluster.dir / MEMBER)
        self.assertTrue(log)
        # The first block has only the founding event. A torn block takes the command before it along.
        for length in first[0], middle(first), middle(second):
            with self.subTest(length=length):
                copy = self.cut(cluster, length)
                result = cluster.run("bessemer", "cluster", "recover", "--data-dir", copy)
                self.assertEqual(result.returncode, 1)
                self.assertIn(REMEDY, result.stderr)
                self.assertEqual(log_of(copy), log)
