"""The node cache across resets, interrupted updates and outages."""

import logging

import pytest

from bessemer import ClientClosed, Refused
from bessemer.v1.node_pb2 import Node
from bessemer.v1.node_watch_pb2 import WatchNodesResponse
from tests.testbed.checks import wait_until

from .clients import SECONDS
from .mock_member import fail, hang

pytestmark = pytest.mark.full(shard=4)

A, B, C = (Node(metadata={"id": name, "name": name.upper()}) for name in "abc")


def update(revision, *nodes, **fields):
    return WatchNodesResponse(revision=revision, history_id="h", nodes=nodes, **fields)


@pytest.fixture(autouse=True)
def quick_retries(monkeypatch):
    monkeypatch.setattr("bessemer._core.informer.RETRY_SECONDS", 0.05)


@pytest.fixture
def changes():
    return []


@pytest.fixture
def open_cache(connect, member, changes, cleanup):
    def open_cache(**options):
        client = connect([member.url], **options)
        return cleanup.enter_context(client.node_cache(on_change=lambda *change: changes.append(change)))

    return open_cache


def has_logged(caplog, level):
    return any(it.name.startswith("bessemer") and it.levelno >= level for it in caplog.records)


def test_reset_reports_only_differences(changes, member, open_cache):
    first = update(0, A, reset=True, more=True), update(8, B), update(9, removed_node_ids=["unknown"])
    member.on("WatchNodes", *first, update(2, B, C, reset=True), hang)
    cache = open_cache()
    assert cache.wait_for_change(SECONDS)
    assert not cache.wait_for_change(0)
    assert changes == [(None, A), (None, B), (A, None), (None, C)]
    assert [cache.get("A"), cache.get("b"), cache.get("C"), cache.revision] == [None, B, C, 2]
    cache.close()
    with pytest.raises(ClientClosed):
        cache.nodes()


def test_interrupted_update_is_discarded(changes, member, open_cache):
    member.on("WatchNodes", update(1, A, reset=True), update(1, B, more=True), fail())
    member.on("WatchNodes", update(3, C), hang)
    assert open_cache().wait_for_change(SECONDS)
    assert changes == [(None, A), (None, C)]
    resumed = member.requests["WatchNodes"][1]
    assert (resumed.after_revision, resumed.history_id) == (1, "h")


def test_cache_recovers_from_an_outage(caplog, member, open_cache):
    member.on("WatchNodes", update(1, A, reset=True)).on("WatchNodes", fail())
    cache = open_cache(limit_seconds=0)
    wait_until(lambda: cache.is_stale, "a stale cache", SECONDS)
    member.on("WatchNodes", update(2, B), hang)
    assert cache.wait_for_change(SECONDS)
    assert has_logged(caplog, logging.WARNING)
    assert (cache.nodes(), cache.is_stale) == ([A, B], False)


def test_rejected_watch_fails_reads(member, open_cache):
    member.on("WatchNodes", update(1, A, reset=True)).on("WatchNodes", fail("UNAUTHENTICATED"))
    cache = open_cache()
    with pytest.raises(Refused):
        cache.wait_for_change(SECONDS)
    with pytest.raises(Refused):
        cache.nodes()


def test_failing_handler_does_not_stop_updates(caplog, connect, member):
    member.on("WatchNodes", update(1, A, reset=True), update(2, B), hang)
    client = connect([member.url])
    with client.node_cache(on_change=lambda *_: 1 / 0) as cache:
        assert cache.wait_for_change(SECONDS)
        assert cache.nodes() == [A, B]
    assert has_logged(caplog, logging.ERROR)
