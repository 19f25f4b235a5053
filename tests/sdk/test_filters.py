"""Filters that a member of an older version ignores."""

from bessemer import Refused
from bessemer.v1.allocation_pb2 import ListAllocationsRequest, ListAllocationsResponse
from bessemer.v1.node_pb2 import ListNodesRequest, ListNodesResponse, Node, NodeFilter
from bessemer.v1.node_watch_pb2 import WatchNodesRequest, WatchNodesResponse

from .clients import ClientCase
from .mock_member import MockMember, fail, hang

FILTER = NodeFilter(selector="extra.rack=r1")
NODES = [Node(metadata={"id": "one"})]


class IgnoredFilters(ClientCase):
    def setUp(self):
        self.member = MockMember(self)
        self.client = self.connect([self.member.url])

    def assert_ignored(self, field, call, *arguments, **options):
        with self.assertRaises(Refused) as raised:
            call(*arguments, **options)
        self.assertEqual((raised.exception.reason, raised.exception.metadata), ("FILTER_IGNORED", {"field": field}))

    def test_list_checks_every_page(self):
        self.member.on("ListNodes", ListNodesResponse(nodes=NODES, next_page_token="2", selector_applied=True))
        self.member.on("ListNodes", ListNodesResponse(nodes=NODES))
        nodes = self.client.nodes.iter_nodes(ListNodesRequest(filter=FILTER))
        self.assertEqual(next(nodes), NODES[0])
        self.assert_ignored("filter.selector", next, nodes)
        self.assertEqual(list(self.client.nodes.iter_nodes()), NODES)

    def test_watch_fails_when_it_resumes_at_an_older_member(self):
        self.member.on("WatchNodes", WatchNodesResponse(selector_applied=True), fail())
        self.member.on("WatchNodes", WatchNodesResponse(nodes=NODES), hang)
        updates = self.client.node_watch.WatchNodes(WatchNodesRequest(filter=FILTER))
        next(updates)
        self.assert_ignored("filter.selector", next, updates)

    def test_cache_loads_nothing_when_polling_and_when_watching(self):
        self.member.on("ListNodes", ListNodesResponse(nodes=NODES))
        got = []
        for _ in range(2):
            self.assert_ignored("filter.selector", self.client.node_cache, FILTER, on_change=lambda *it: got.append(it))
            self.member.on("WatchNodes", WatchNodesResponse(nodes=NODES, reset=True), hang)
        self.assertEqual(got, [])

    def test_list_of_a_group_rejects_other_allocations(self):
        self.member.on("ListAllocations", ListAllocationsResponse(allocations=[{}]))
        self.assert_ignored("group", self.client.allocations.ListAllocations, ListAllocationsRequest(group="job"))
        self.assertEqual(len(list(self.client.allocations.iter_allocations())), 1)


class AsyncIgnoredFilters(IgnoredFilters):
    is_async = True
