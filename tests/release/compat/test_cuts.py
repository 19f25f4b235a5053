"""A crash can end the event files at any block, or inside one. The log then supplies the rest."""

import json
import shutil

import pytest

from .checks import REMEDY, for_releases
from .harness.history import blocks, stored_events
from .harness.releases import RELEASES, read_json

pytestmark = [pytest.mark.parallel, for_releases(*RELEASES)]

# This member has no snapshot, so none of its events was synced.
MEMBER = "api-3"

# The blocks at which the gate cuts, counted from the end.
SAMPLE = (1, 2, 3, 10, 30)


def log_of(data_dir):
    return {file.name: file.read_bytes() for file in data_dir.glob("log/log-*")}


def middle(block):
    return sum(block) // 2


def unpack(cluster, frozen):
    """Unpacks the killed site, and returns the blocks of the member's events."""
    cluster.unpack(frozen / "killed/data.tar.zst")
    (file,) = (cluster.dir / MEMBER).glob("events/*")
    return list(blocks(file.read_bytes()))


def cut(cluster, length):
    copy = cluster.dir / "cut"
    shutil.rmtree(copy, ignore_errors=True)
    shutil.copytree(cluster.dir / MEMBER, copy)
    (file,) = copy.glob("events/*")
    file.write_bytes(file.read_bytes()[:length])
    return copy


def recover(cluster, length):
    """Returns the events that a cut leaves, those after the conversion, and what the clients wrote."""
    copy = cut(cluster, length)
    before = stored_events(copy)
    cluster.cli("cluster", "recover", "--data-dir", copy)
    (snapshot,) = copy.glob("snapshot-*")
    nodes = [record["node"] for record in read_json(snapshot)["records"].values()]
    return before, stored_events(copy), {it["id"]: (it["name"], it["spec"].get("extra")) for it in nodes}


@pytest.mark.parametrize(
    "where", [pytest.param("sample", marks=pytest.mark.gate), pytest.param("all", marks=pytest.mark.full(shard=2))]
)
def test_no_cut_loses_a_write_or_changes_a_whole_command(cluster, frozen, subtests, where):
    _, second, *later = unpack(cluster, frozen)
    _, _, written = recover(cluster, None)
    assert len(written) > 10
    chosen = later if where == "all" else [later[-it] for it in SAMPLE]
    cuts = [(second[0], False), *((it[0], False) for it in chosen), *((middle(it), True) for it in chosen)]
    for length, is_torn in cuts:
        with subtests.test(length=length):
            before, after, found = recover(cluster, length)
            assert found == written
            if is_torn:
                before = [it for it in before if it["command_id"] != before[-1]["command_id"]]
            assert json.dumps(after[: len(before)]) == json.dumps(before)


@pytest.mark.gate
def test_cut_that_leaves_no_event_is_refused_and_keeps_the_log(cluster, frozen, subtests):
    first, second, *_ = unpack(cluster, frozen)
    log = log_of(cluster.dir / MEMBER)
    assert log
    # The first block has only the founding event. A torn block takes the command before it along.
    for length in first[0], middle(first), middle(second):
        with subtests.test(length=length):
            copy = cut(cluster, length)
            result = cluster.run("bessemer", "cluster", "recover", "--data-dir", copy)
            assert result.returncode == 1
            assert REMEDY in result.stderr
            assert log_of(copy) == log
