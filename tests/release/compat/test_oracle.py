"""The oracle has an entry for every frozen data directory and backup, and each entry is consistent.

The Rust tests of the conversion compare their results with these states.
"""

import hashlib
import json

import pytest

from .checks import for_releases
from .harness.releases import FROZEN, RELEASES, decompress, read_json
from .samples import oracle

pytestmark = [pytest.mark.gate, pytest.mark.parallel, for_releases("2ab018ff")]


def test_index_lists_every_fixture(frozen):
    opened = RELEASES[: RELEASES.index(frozen.name) + 1]
    fixtures = [fixture for release in opened for fixture in oracle.fixtures(FROZEN / release)]
    listed = [(it["release"], it["archive"], it["path"]) for it in read_json(frozen / "oracle/index.json")]
    assert sorted(listed) == sorted((it.release.name, str(it.archive), path) for it in fixtures for path in it.paths)


def test_appended_events_lead_from_the_tip_to_the_state(frozen):
    for index in frozen.glob("**/oracle/index.json"):
        for entry in read_json(index):
            digest, revision = entry["tip"].split("@")
            records = decompress((index.parent / entry["events"]).read_bytes()).splitlines()
            for record in records:
                digest = hashlib.sha256(bytes.fromhex(digest) + record).hexdigest()
            tip = {"revision": int(revision) + len(records), "hash": digest}
            state = json.loads(decompress((index.parent / entry["state"]).read_bytes()))
            assert (state["tip"], state["feature_level"]) == (tip, 8), entry["state"]
            assert entry["reached"] == "{hash}@{revision}".format(**tip)
