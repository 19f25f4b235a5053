"""The current build converts a release's data once, and refuses a log whose events are missing."""

import json
import shutil

import pytest

from tests.testbed.toml import toml_document

from .checks import LEVEL, REMEDY, for_releases
from .harness.cluster import FrozenCluster
from .harness.history import blocks, revision_of, stored_events
from .harness.releases import RELEASES, read_json
from .samples.oracle import feature_level

pytestmark = [pytest.mark.gate, pytest.mark.parallel, for_releases(*RELEASES)]

# By sample: a data directory without a snapshot. Not every release has each.
LOGS = {"deployments": "member", "replay": "member", "level-5": "log-only", "level-6": "original/log", "level-7": "log"}


def test_history_gains_one_raise_of_the_level(cluster, frozen):
    cluster.unpack(frozen / "data.tar.zst")
    tip = read_json(frozen / "expected/facts.json")["tip"]
    for _ in range(2):
        cluster.start("api")
        cluster.wait_until(lambda: feature_level(cluster) == LEVEL, f"feature level {LEVEL}")
        cluster.stop("api")
    added = [it["event"] for it in stored_events(cluster.dir / "member") if it["revision"] > revision_of(tip)]
    raises = [event["data"]["to"] for event in added if event["type"] == "cluster.feature_level_raised"]
    assert raises == [LEVEL]


def test_member_exits_and_keeps_the_log(frozen, subtests):
    for sample, data_dir in LOGS.items():
        if (frozen / sample).exists():
            with subtests.test(sample), FrozenCluster(is_level_5=sample == "level-5") as cluster:
                assert_refused(frozen, cluster, sample, data_dir)


def assert_refused(frozen, cluster, sample, data_dir):
    cluster.unpack(frozen / sample / "data.tar.zst")
    directory = cluster.dir / data_dir
    # Some samples were frozen without these.
    for derived in ("events", "index"):
        shutil.rmtree(directory / derived, ignore_errors=True)
    # A segment ends with reserved space.
    written = {file: file.read_bytes().rstrip(b"\0") for file in directory.glob("log/log-*")}
    assert written

    config = cluster.config("api") | {"data_dir": data_dir}
    result = cluster.run("bessemer-api", "--config", cluster.write("api.toml", toml_document(config)))
    assert result.returncode != 0
    assert REMEDY in result.stderr
    assert [file.name for file, old in written.items() if not file.read_bytes().startswith(old)] == []


def test_commands_without_events_are_saved_and_reported(cluster, frozen):
    """After an orderly stop, the log's last commands have no effect if their events are not stored."""
    cluster.unpack(frozen / "data.tar.zst")
    directory = cluster.dir / "member"
    whole = stored_events(directory)
    shutil.rmtree(directory / "index")
    file = max(directory.glob("events/*"))
    content = file.read_bytes()
    start, _ = list(blocks(content))[-1]
    file.write_bytes(content[:start])
    lost = {it["command_id"] for it in whole[len(stored_events(directory)) :]}
    assert lost

    cluster.start("api")
    cluster.wait_until(lambda: feature_level(cluster) == LEVEL, f"feature level {LEVEL}")
    saved = directory / "unapplied-commands.jsonl"
    assert lost <= {json.loads(line)["command"]["id"] for line in saved.read_text().splitlines()}
    assert saved.name in findings(cluster)
    saved.unlink()
    assert saved.name not in findings(cluster)


def findings(cluster):
    found = cluster.run("bessemer", "doctor", env=cluster.client_env).stdout
    assert "  API  " in found
    return found
