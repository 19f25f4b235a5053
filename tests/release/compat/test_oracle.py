"""The oracle has an entry for every frozen data directory and backup, and each entry is consistent.

The Rust tests of the conversion compare their results with these states.
"""

import hashlib
import json

from harness.releases import FROZEN, RELEASES, ReleaseCase, decompress, read_json
from samples import oracle


class Oracle(ReleaseCase):
    releases = ("2ab018ff",)

    def test_index_lists_every_fixture(self):
        opened = RELEASES[: RELEASES.index(self.frozen.name) + 1]
        fixtures = [fixture for release in opened for fixture in oracle.fixtures(FROZEN / release)]
        self.assertCountEqual(
            [(it["release"], it["archive"], it["path"]) for it in read_json(self.frozen / "oracle/index.json")],
            [(it.release.name, str(it.archive), path) for it in fixtures for path in it.paths],
        )

    def test_appended_events_lead_from_the_tip_to_the_state(self):
        for index in self.frozen.glob("**/oracle/index.json"):
            for entry in read_json(index):
                digest, revision = entry["tip"].split("@")
                records = decompress((index.parent / entry["events"]).read_bytes()).splitlines()
                for record in records:
                    digest = hashlib.sha256(bytes.fromhex(digest) + record).hexdigest()
                tip = {"revision": int(revision) + len(records), "hash": digest}
                state = json.loads(decompress((index.parent / entry["state"]).read_bytes()))
                self.assertEqual((state["tip"], state["feature_level"]), (tip, 8), entry["state"])
                self.assertEqual(entry["reached"], "{hash}@{revision}".format(**tip))
