"""The node cache across resets, interrupted updates and outages."""

from unittest.mock import patch

from tests.testbed.checks import wait_until

from bessemer import ClientClosed, Refused
from bessemer.v1.node_pb2 import Node
from bessemer.v1.node_watch_pb2 import WatchNodesResponse

from .clients import SECONDS, ClientCase
from .mock_member import MockMember, fail, hang

A, B, C = (Node(metadata={"id": name, "name": name.upper()}) for name in "abc")


def update(revision, *nodes, **fields):
    return WatchNodesResponse(revision=revision, history_id="h", nodes=nodes, **fields)


class Cache(ClientCase):
    def setUp(self):
        self.enterContext(patch("bessemer._core.informer.RETRY_SECONDS", 0.05))
        self.member, self.changes = MockMember(self), []

    def cache(self, **options):
        client = self.connect([self.member.url], **options)
        return self.enterContext(client.node_cache(on_change=lambda *change: self.changes.append(change)))

    def test_reset_reports_only_differences(self):
        first = update(0, A, reset=True, more=True), update(8, B), update(9, removed_node_ids=["unknown"])
        self.member.on("WatchNodes", *first, update(2, B, C, reset=True), hang)
        cache = self.cache()
        self.assertTrue(cache.wait_for_change(SECONDS))
        self.assertFalse(cache.wait_for_change(0))
        self.assertEqual(self.changes, [(None, A), (None, B), (A, None), (None, C)])
        self.assertEqual([cache.get("A"), cache.get("b"), cache.get("C"), cache.revision], [None, B, C, 2])
        cache.close()
        self.assertRaises(ClientClosed, cache.nodes)

    def test_interrupted_update_is_discarded(self):
        self.member.on("WatchNodes", update(1, A, reset=True), update(1, B, more=True), fail())
        self.member.on("WatchNodes", update(3, C), hang)
        self.assertTrue(self.cache().wait_for_change(SECONDS))
        self.assertEqual(self.changes, [(None, A), (None, C)])
        resumed = self.member.requests["WatchNodes"][1]
        self.assertEqual((resumed.after_revision, resumed.history_id), (1, "h"))

    def test_cache_recovers_from_an_outage(self):
        self.member.on("WatchNodes", update(1, A, reset=True)).on("WatchNodes", fail())
        with self.assertLogs("bessemer", "WARNING"):
            cache = self.cache(limit_seconds=0)
            wait_until(lambda: cache.is_stale, "a stale cache", SECONDS)
            self.member.on("WatchNodes", update(2, B), hang)
            self.assertTrue(cache.wait_for_change(SECONDS))
        self.assertEqual((cache.nodes(), cache.is_stale), ([A, B], False))

    def test_rejected_watch_fails_reads(self):
        self.member.on("WatchNodes", update(1, A, reset=True)).on("WatchNodes", fail("UNAUTHENTICATED"))
        cache = self.cache()
        self.assertRaises(Refused, cache.wait_for_change, SECONDS)
        self.assertRaises(Refused, cache.nodes)

    def test_failing_handler_does_not_stop_updates(self):
        self.member.on("WatchNodes", update(1, A, reset=True), update(2, B), hang)
        client = self.connect([self.member.url])
        with self.assertLogs("bessemer", "ERROR"), client.node_cache(on_change=lambda *_: 1 / 0) as cache:
            self.assertTrue(cache.wait_for_change(SECONDS))
            self.assertEqual(cache.nodes(), [A, B])


class AsyncCache(Cache):
    is_async = True
