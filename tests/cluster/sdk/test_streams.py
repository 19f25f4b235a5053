"""Failover, timeouts and cancellation of streams."""

import asyncio
import threading
import uuid
from unittest.mock import patch

from bessemer import ClientClosed, Refused, TimedOut, Unreachable
from bessemer.v1.cluster_pb2 import BackupRequest, BackupResponse
from bessemer.v1.event_pb2 import WatchResponse
from bessemer.v1.image_pb2 import PrepareImageRequest, PrepareImageResponse
from bessemer.v1.node_pb2 import Node

from .clients import SECONDS, ClientCase, in_loop
from .mock_member import MockMember, fail, hang

START = WatchResponse(revision=5)


def event(revision):
    return WatchResponse(revision=revision, events=[{"revision": revision}])


class Streams(ClientCase):
    def test_watch_resumes_by_revision_and_node_id(self):
        node_id = str(uuid.uuid4())
        first = MockMember(self).on("GetNode", Node(metadata={"id": node_id})).on("Watch", START, fail())
        second = MockMember(self).on("Watch", event(6)).on("Watch", event(7), fail("OUT_OF_RANGE", "EVENTS_DROPPED"))
        events = self.connect([first.url, second.url]).watch(node="one", timeout=SECONDS)
        self.assertEqual([next(events).revision, next(events).revision], [6, 7])
        self.assertRaises(Refused, next, events)
        resumed = [(it.after_revision, it.filter.node) for it in second.requests["Watch"]]
        self.assertEqual(resumed, [(5, node_id), (6, node_id)])

    @patch("bessemer._core.streaming.SILENCE_SECONDS", 0.2)
    @patch("bessemer._core.retry.ATTEMPT_SECONDS", 0.5)
    def test_watch_leaves_a_silent_member(self):
        first = MockMember(self).on("Watch", START, hang).on("Watch", hang)
        second = MockMember(self).on("Watch", event(6), hang)
        self.assertEqual(next(self.connect([first.url, second.url]).watch(timeout=SECONDS)).revision, 6)

    def test_prepare_image_continues_at_another_member(self):
        progress, done = PrepareImageResponse(progress={"phase": "queued"}), PrepareImageResponse(image={"name": "a"})
        urls = [MockMember(self).on("PrepareImage", *steps).url for steps in ([fail()], [progress, fail()], [done])]
        updates = self.connect(urls).images.PrepareImage(PrepareImageRequest(), timeout=SECONDS)
        self.assertEqual(list(updates), [progress, done])

    def test_interrupted_backup_neither_restarts_nor_appears_complete(self):
        member = MockMember(self).on("Backup", fail()).on("Backup", BackupResponse(), fail())
        stream = self.connect([member.url]).cluster.Backup(BackupRequest(), timeout=SECONDS)
        next(stream)
        for _ in range(2):
            self.assertRaisesRegex(Unreachable, "cannot resume", next, stream)

    def test_timeout_ends_a_stream(self):
        client = self.connect([MockMember(self).on("Watch", START, hang).url])
        with self.assertRaises(TimedOut):
            next(client.watch(timeout=0.2))

    def test_close_interrupts_a_reader(self):
        client = self.connect([MockMember(self).on("Watch", START, hang).url])
        first, second = client.watch(timeout=SECONDS), client.watch(timeout=SECONDS)
        threading.Timer(0.1, first.close).start()
        self.assertEqual(list(first), [])
        threading.Timer(0.1, client.close).start()
        self.assertRaises(ClientClosed, next, second)

    def test_dropping_a_stream_cancels_its_call(self):
        cancelled = threading.Event()
        member = MockMember(self).on("Watch", lambda context: context.add_callback(cancelled.set), START, hang)
        self.connect([member.url]).watch()
        self.assertTrue(cancelled.wait(SECONDS))


class AsyncStreams(Streams):
    is_async = True

    def test_cancelled_read_loses_nothing(self):
        proceed = threading.Event()
        member = MockMember(self).on("Watch", START, lambda _: proceed.wait(SECONDS), event(6), hang)
        events = self.connect([member.url]).watch(timeout=SECONDS)
        self.assertRaises(TimeoutError, in_loop, asyncio.wait_for, anext(events.target), 0.1)
        proceed.set()
        self.assertEqual(next(events).revision, 6)
        self.assertEqual(len(member.requests["Watch"]), 1)
