"""Groups of allocations, against real services."""

import threading
import unittest
import uuid
from concurrent.futures import ThreadPoolExecutor

from bessemer import AsyncClient, Client, Refused
from bessemer.v1 import allocation_pb2 as pb
from bessemer.v1.node_pb2 import GetNodeRequest, HandOverNodesRequest, NodeOrder

from .clients import ClientCase, Driven
from .fleet import Fleet, available_node

HOUR = 3600


def node_ids(allocations):
    return sorted(it.status.node_id for it in allocations)


class Groups(ClientCase):
    @classmethod
    def setUpClass(cls):
        cls.fleet = cls.enterClassContext(Fleet())
        cls.fleet.start_all()
        with Client(cls.fleet.urls, **cls.fleet.options) as client:
            cls.racks = {available_node(client, "gpu", rack=rack).metadata.id: rack for rack in "aaabbc"}

    def setUp(self):
        self.client = self.connect(self.fleet.urls, credentials=self.fleet.credentials)
        self.service = self.client.allocations

    def tearDown(self):
        for group in {it.status.group.name for it in self.listed()}:
            self.service.DeleteAllocation(pb.DeleteAllocationRequest(group=group))

    def listed(self, **fields):
        return list(self.service.iter_allocations(pb.ListAllocationsRequest(**fields)))

    def test_lost_race_has_a_cause(self):
        (taken,) = self.service.AllocateNodes(pb.AllocateNodesRequest(spec={"resource_class": "gpu"})).allocations
        deploy = {"node": taken.status.node_id, "deployment": {"deploy_interface": "fake"}}
        with self.assertRaises(Refused) as caught:
            self.client.nodes.SubmitOrder(NodeOrder(deploy=deploy, unallocated=True))
        self.assertEqual((caught.exception.reason, caught.exception.cause), ("INVALID_FIELD", "NODE_ALLOCATED"))

    def allocate(self, count, **fields):
        request = pb.AllocateNodesRequest(count=count, spec={"resource_class": "gpu"}, **fields)
        return self.service.AllocateNodes(request).allocations

    def allocated_racks(self, count, **fields):
        return "".join(sorted(self.racks[it] for it in node_ids(self.allocate(count, **fields))))

    def renew(self, **fields):
        return self.service.RenewAllocations(pb.RenewAllocationsRequest(**fields)).allocations

    def assert_short(self, condition, found, count, **fields):
        before = self.listed()
        with self.assertRaises(Refused) as raised:
            self.allocate(count, **fields)
        self.assertEqual(raised.exception.reason, "NOT_ENOUGH_NODES")
        fields = {"condition": condition, "found": str(found), "needed": str(count)}
        self.assertEqual(raised.exception.metadata, {"cause": "NOT_ENOUGH_NODES", **fields})
        self.assertEqual(self.listed(), before)

    def test_hand_over_takes_the_allocations_along(self):
        nodes = node_ids(self.allocate(2))
        self.addCleanup(self.client.nodes.HandOverNodes, HandOverNodesRequest(nodes=nodes, lessee=""))
        handed = self.client.nodes.HandOverNodes(HandOverNodesRequest(nodes=nodes, lessee="red"))
        self.assertEqual([(it.id, list(it.warnings)) for it in handed.nodes], [(it, []) for it in nodes])
        self.assertEqual({self.client.nodes.GetNode(GetNodeRequest(node=it)).spec.lessee for it in nodes}, {"red"})
        self.assertEqual(node_ids(self.listed()), nodes)

    def test_allocate_takes_all_nodes_or_none(self):
        first = self.allocate(4, name="first")
        self.assertEqual([it.metadata.name for it in first], ["first-1", "first-2", "first-3", "first-4"])
        self.assert_short("unallocated", 2, 4, name="second")
        second = self.allocate(2, name="second")
        self.assertEqual(node_ids([*first, *second]), sorted(self.racks))
        self.assertCountEqual(self.listed(group="second"), second)

    def test_allocate_repeats_the_outcome_of_a_command_id(self):
        accepted, refused = str(uuid.uuid4()), str(uuid.uuid4())
        first = self.allocate(3, command_id=accepted)
        self.assertEqual(self.allocate(3, command_id=accepted), first)
        self.assert_short("unallocated", 3, 4, command_id=refused)
        self.service.DeleteAllocation(pb.DeleteAllocationRequest(group=first[0].status.group.name))
        self.assert_short("unallocated", 3, 4, command_id=refused)
        self.assertEqual(len(self.allocate(4)), 4)

    def test_allocate_applies_a_selector(self):
        self.assert_short("selector", 3, 4, selector="extra.rack!=a")
        self.assertEqual(self.allocated_racks(3, selector="extra.rack in (b,c)"), "bbc")

    def test_allocate_in_the_same_rack(self):
        self.assert_short("same", 3, 4, same="extra.rack")
        self.assertEqual(self.allocated_racks(2, same="extra.rack"), "bb")

    def test_allocate_spreads_over_racks(self):
        self.assertEqual(self.allocated_racks(3, spread="extra.rack"), "abc")
        self.assert_short("spread", 2, 3, spread="extra.rack")
        self.assertEqual(self.allocated_racks(3, spread="extra.rack", max_per_value=2), "aab")

    def test_renew_postpones_all_expiries_or_none(self):
        created = self.allocate(2, name="job", ttl_seconds=HOUR)
        self.assertRaises(Refused, self.renew, allocations=["job-1", "missing"])
        self.assertCountEqual(self.listed(), created)
        for old, new in zip(created, self.renew(group="job", ttl_seconds=2 * HOUR), strict=True):
            self.assertGreaterEqual(new.status.expires_at.seconds, old.status.expires_at.seconds + HOUR)

    def test_expiry_frees_only_the_expired_group(self):
        kept, freed = self.allocate(2, ttl_seconds=HOUR), self.allocate(4, name="job", ttl_seconds=HOUR)
        try:
            self.renew(group="job", ttl_seconds=1)
        except Refused as refusal:
            # On a slow host, the group expires before the response is built.
            self.assertEqual(refusal.code.name, "NOT_FOUND")
        self.fleet.wait_until(lambda: not self.listed(group="job"), "the group to expire")
        self.assertCountEqual(self.listed(), kept)
        with self.assertRaises(Refused) as raised:
            self.renew(group="job")
        self.assertEqual(raised.exception.code.name, "NOT_FOUND")
        for node_id in node_ids(freed):
            node = self.client.nodes.GetNode(GetNodeRequest(node=node_id))
            self.assertEqual(node.status.provision_state, "available")
        self.assertEqual(node_ids(self.allocate(4)), node_ids(freed))


class AsyncGroups(Groups):
    is_async = True


class CompetingJobs(unittest.TestCase):
    def test_allocate_never_splits_the_nodes_across_a_leader_failure(self):
        self.stop, self.granted, self.refusals = threading.Event(), [], []
        with Fleet(members=3) as fleet, Client(fleet.urls, **fleet.options) as client:
            fleet.start_all()
            for _ in range(6):
                available_node(client, "gpu")
            leader = fleet.leader(client)
            urls = sorted(fleet.urls, key=lambda url: url != fleet.url(leader))
            # One job talks to the leader, and the other to a follower.
            clients = Client(urls, **fleet.options), Driven(AsyncClient(urls[::-1], **fleet.options))
            with ThreadPoolExecutor() as pool:
                jobs = [pool.submit(self.job, fleet.enter_context(it).allocations) for it in clients]
                try:
                    self.wait_for_contention(fleet, jobs)
                    fleet.kill(fleet.leader(client))
                    self.wait_for_contention(fleet, jobs)
                finally:
                    self.stop.set()
            for job in jobs:
                job.result()
            # No retry has allocated twice, and no refusal has allocated anything.
            created = [it.subject for it in client.events.iter_events() if it.type == "allocation.created"]
            self.assertCountEqual(created, [f"allocation/{it.metadata.id}" for group in self.granted for it in group])
            self.assertEqual(list(client.allocations.iter_allocations()), [])
            client.verify_history()

    def wait_for_contention(self, fleet, jobs):
        granted, refused = len(self.granted) + 10, len(self.refusals) + 10

        def is_reached():
            return any(job.done() for job in jobs) or (len(self.granted) >= granted and len(self.refusals) >= refused)

        fleet.wait_until(is_reached, "ten more grants and refusals")

    def job(self, service):
        request = pb.AllocateNodesRequest(count=4, spec={"resource_class": "gpu"})
        while not self.stop.is_set():
            try:
                response = service.AllocateNodes(request)
            except Refused as refusal:
                self.assertEqual((refusal.reason, refusal.metadata.get("found")), ("NOT_ENOUGH_NODES", "2"), refusal)
                self.refusals.append(refusal)
                continue
            self.granted.append(response.allocations)
            self.assertEqual(len(set(node_ids(response.allocations))), 4)
            self.assertCountEqual(service.iter_allocations(), response.allocations)
            service.DeleteAllocation(pb.DeleteAllocationRequest(group=response.group))
