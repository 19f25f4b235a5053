"""Failover, timeouts and cancellation of streams."""

import asyncio
import threading
import uuid
from unittest.mock import patch

import pytest

from bessemer import ClientClosed, Refused, TimedOut, Unreachable
from bessemer.v1.cluster_pb2 import BackupRequest, BackupResponse
from bessemer.v1.event_pb2 import WatchResponse
from bessemer.v1.image_pb2 import PrepareImageRequest, PrepareImageResponse
from bessemer.v1.node_pb2 import Node

from .clients import SECONDS, in_loop
from .mock_member import fail, hang

pytestmark = pytest.mark.full(shard=4)

START = WatchResponse(revision=5)


def event(revision):
    return WatchResponse(revision=revision, events=[{"revision": revision}])


def test_watch_resumes_by_revision_and_node_id(connect, new_member):
    node_id = str(uuid.uuid4())
    first = new_member().on("GetNode", Node(metadata={"id": node_id})).on("Watch", START, fail())
    second = new_member().on("Watch", event(6)).on("Watch", event(7), fail("OUT_OF_RANGE", "EVENTS_DROPPED"))
    events = connect([first.url, second.url]).watch(node="one", timeout=SECONDS)
    assert [next(events).revision, next(events).revision] == [6, 7]
    with pytest.raises(Refused):
        next(events)
    resumed = [(it.after_revision, it.filter.node) for it in second.requests["Watch"]]
    assert resumed == [(5, node_id), (6, node_id)]


@patch("bessemer._core.streaming.SILENCE_SECONDS", 0.2)
@patch("bessemer._core.retry.ATTEMPT_SECONDS", 0.5)
def test_watch_leaves_a_silent_member(connect, new_member):
    first = new_member().on("Watch", START, hang).on("Watch", hang)
    second = new_member().on("Watch", event(6), hang)
    assert next(connect([first.url, second.url]).watch(timeout=SECONDS)).revision == 6


def test_prepare_image_continues_at_another_member(connect, new_member):
    progress, done = PrepareImageResponse(progress={"phase": "queued"}), PrepareImageResponse(image={"name": "a"})
    urls = [new_member().on("PrepareImage", *steps).url for steps in ([fail()], [progress, fail()], [done])]
    updates = connect(urls).images.PrepareImage(PrepareImageRequest(), timeout=SECONDS)
    assert list(updates) == [progress, done]


def test_interrupted_backup_neither_restarts_nor_appears_complete(connect, member):
    member.on("Backup", fail()).on("Backup", BackupResponse(), fail())
    stream = connect([member.url]).cluster.Backup(BackupRequest(), timeout=SECONDS)
    next(stream)
    for _ in range(2):
        with pytest.raises(Unreachable, match="cannot resume"):
            next(stream)


def test_timeout_ends_a_stream(connect, new_member):
    client = connect([new_member().on("Watch", START, hang).url])
    with pytest.raises(TimedOut):
        next(client.watch(timeout=0.2))


def test_close_interrupts_a_reader(connect, new_member):
    client = connect([new_member().on("Watch", START, hang).url])
    first, second = client.watch(timeout=SECONDS), client.watch(timeout=SECONDS)
    threading.Timer(0.1, first.close).start()
    assert list(first) == []
    threading.Timer(0.1, client.close).start()
    with pytest.raises(ClientClosed):
        next(second)


def test_dropping_a_stream_cancels_its_call(connect, member):
    cancelled = threading.Event()
    member.on("Watch", lambda context: context.add_callback(cancelled.set), START, hang)
    connect([member.url]).watch()
    assert cancelled.wait(SECONDS)


@pytest.mark.parametrize("flavour", ["asyncio"])
def test_cancelled_read_loses_nothing(connect, member):
    proceed = threading.Event()
    member.on("Watch", START, lambda _: proceed.wait(SECONDS), event(6), hang)
    events = connect([member.url]).watch(timeout=SECONDS)
    with pytest.raises(TimeoutError):
        in_loop(asyncio.wait_for, anext(events.target), 0.1)
    proceed.set()
    assert next(events).revision == 6
    assert len(member.requests["Watch"]) == 1
