"""The current build restores a release's compressed backup, and continues its trimmed stream."""

import json

import pytest

from .checks import assert_compatible, for_releases
from .harness import clock, nats
from .harness.compare import regressions
from .harness.corrections import read_corrected
from .harness.releases import since
from .harness.three_hosts import ThreeHosts

pytestmark = [pytest.mark.gate, pytest.mark.parallel, for_releases(*since("37c133d1"))]


@pytest.fixture
def expected(frozen):
    return read_corrected(frozen / "host-storage/expected.json")


@pytest.fixture
def cluster(cluster, frozen, expected):
    cluster.unpack(frozen / "host-storage/data.tar.zst")
    cluster.env |= clock.starting_at(expected["time"])
    return cluster


def test_restore_compressed_backup(cluster, expected):
    (backup,) = cluster.dir.glob("one/var/backups/*.backup")
    assert json.loads(backup.read_bytes().partition(b"\n")[0])["version"] == 2
    cluster.restore(backup, "member")
    assert_compatible(regressions(expected["nodes"], cluster.json("node", "list")))
    cluster.verify_tip(expected["tip"])


def test_trimmed_events_are_not_published_again(cluster, expected):
    subject = expected["subject"]
    site, etc = ThreeHosts(cluster), cluster.dir / "one/etc"
    frozen_revision = int(expected["tip"].partition("@")[2])

    with site:
        site.start("one")
        cluster.cli("node", "set", "trimmed", "--description=changed")
        cluster.wait_until(lambda: subject in nats.messages_by_subject(etc, nats.EVENTS), "the next event")
        assert f"cursors.{subject}" in nats.messages_by_subject(etc, nats.CURSORS)
        assert nats.first_event(etc, subject)["revision"] > frozen_revision
