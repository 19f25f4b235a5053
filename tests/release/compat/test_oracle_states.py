"""From each frozen data directory and backup, the current build reaches the state that 0.4.0 did."""

import json

import pytest

from tests.testbed.cluster import BIN

from .checks import LEVEL, assert_compatible, for_newest_in_gate
from .harness.compare import regressions
from .harness.old_layout import in_old_layout
from .harness.releases import FROZEN, before, decompress, read_json
from .samples import oracle

pytestmark = [pytest.mark.parallel, for_newest_in_gate()]

ORACLE = FROZEN / "2ab018ff/oracle"

# The fields that depend on the time of the run, and on the number of raises of the level.
OF_THE_RUN = ("feature_level", "tip", "cluster_version", "converted_at", "now", "outcomes", "outcomes_forgotten_upto")


def reported(directory, entry):
    """The settings and tokens that a member has reported from its files. It does so some time after it starts."""
    records = decompress((directory / entry["events"]).read_bytes()).splitlines()
    events = (json.loads(record)["event"] for record in records)
    return {event["data"]["change"]["key"] for event in events if event["type"] == "cluster.site_changed"}


def is_empty(value):
    return all(map(is_empty, value.values())) if isinstance(value, dict) else value in (None, [])


def state_of(directory, entry, late_keys):
    state = json.loads(decompress((directory / entry["state"]).read_bytes()))
    if "records" in state:
        state = in_old_layout(state)
    # 0.4.0 left out most fields while they were empty.
    state = {name: value for name, value in state.items() if not is_empty(value)}
    # A restore draws its id, and a conductor's lease may end before or after the state is read.
    state.get("restored", {}).pop("id", None)
    for conductor in state.get("conductors", {}).values():
        del conductor["online"], conductor["since"], conductor["version"]
    site = state.get("site", {})
    for table in "settings", "tokens":
        site[table] = {key: value for key, value in site.get(table, {}).items() if key not in late_keys}
    state["site"] = {name: value for name, value in site.items() if value}
    return {name: value for name, value in state.items() if name not in OF_THE_RUN}


def remove_early_urls(state):
    """0.4.0 took the URL of a conductor before its registration. Today a conductor announces it afterwards."""
    for conductor in set(state.get("http_urls", {})) - set(state.get("conductors", {})):
        del state["http_urls"][conductor]


def allow_for_the_order(entry, expected, found):
    """0.4.0 restored first and raised the level later. Today the conversion comes first."""
    if entry["opened_by"] == "recover":
        # The backup that a recovery writes ends with the conversion's event.
        expected["restored"]["from_revision"] += 1
    if entry["opened_by"] == "restore" and entry["release"] in before("37c133d1"):
        # Below level 7, a restore forgot the last rotation of the authority.
        found["site"].pop("earlier_authority_rotation", None)


def remove_data_labels(state):
    """0.4.0 did not record whose data the disks hold. The core's tests cover that conversion."""
    for node, facts in list(state.get("facts", {}).items()):
        tenures = facts.get("tenures", {})
        tenures.pop("staged", None)
        tenures["labels"] = [label for label in tenures.get("labels", []) if label[0] != "data"]
        for parent, key in (tenures, "labels"), (facts, "tenures"), (state["facts"], node), (state, "facts"):
            if not parent.get(key):
                parent.pop(key, None)


def test_conversion_reaches_the_state_of_the_oracle(frozen, tmp_path, subtests):
    index = {(it["release"], it["archive"], it["path"]): it for it in read_json(ORACLE / "index.json")}
    fixtures = list(oracle.fixtures(frozen))
    assert fixtures
    for fixture in fixtures:
        with subtests.test(fixture.stem(fixture.paths[0])):
            for entry in oracle.record(BIN, LEVEL, tmp_path, fixture):
                old = index[entry["release"], entry["archive"], entry["path"]]
                assert entry["tip"] == old["tip"]
                late_keys = reported(ORACLE, old) | reported(tmp_path, entry)
                expected, found = state_of(ORACLE, old, late_keys), state_of(tmp_path, entry, late_keys)
                allow_for_the_order(entry, expected, found)
                remove_early_urls(expected)
                remove_data_labels(expected)
                remove_data_labels(found)
                assert_compatible(regressions(expected, found) or regressions(found, expected))
