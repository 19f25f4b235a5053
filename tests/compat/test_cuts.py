"""A crash can end the event files at any block, or inside one. The log then supplies the rest."""

import json
import os
import shutil

from harness.cluster import Cluster
from harness.history import blocks, stored_events
from harness.releases import ReleaseCase, read_json

# This member has no snapshot, so none of its events was synced.
MEMBER = "api-3"

# The suite `cuts` tries every block. Otherwise these are counted from the end.
SAMPLE = (1, 2, 3, 10, 30)


class Cuts(ReleaseCase):
    def recover(self, cluster, length):
        """Returns the events that a cut leaves, those after the conversion, and what the clients wrote."""
        copy = cluster.dir / "cut"
        shutil.rmtree(copy, ignore_errors=True)
        shutil.copytree(cluster.dir / MEMBER, copy)
        (file,) = copy.glob("events/*")
        file.write_bytes(file.read_bytes()[:length])
        before = stored_events(copy)
        cluster.cli("cluster", "recover", "--data-dir", copy)
        (snapshot,) = copy.glob("snapshot-*")
        nodes = read_json(snapshot)["nodes"]
        return before, stored_events(copy), {it["id"]: (it["name"], it["spec"].get("extra")) for it in nodes.values()}

    def test_no_cut_loses_a_write_or_changes_a_whole_command(self):
        cluster = self.enterContext(Cluster())
        cluster.unpack(self.frozen / "killed/data.tar.zst")
        (file,) = (cluster.dir / MEMBER).glob("events/*")
        content = file.read_bytes()
        _, _, written = self.recover(cluster, len(content))
        self.assertGreater(len(written), 10)
        # The first block has the event that founds the cluster, which no crash loses after the first seconds.
        later = list(blocks(content))[1:]
        for start, end in later if os.environ.get("BESSEMER_ALL_CUTS") else [later[-it] for it in SAMPLE]:
            for length in start, (start + end) // 2:
                with self.subTest(length=length):
                    before, after, found = self.recover(cluster, length)
                    self.assertEqual(found, written)
                    if length > start:
                        before = [it for it in before if it["command_id"] != before[-1]["command_id"]]
                    self.assertEqual(json.dumps(after[: len(before)]), json.dumps(before))
