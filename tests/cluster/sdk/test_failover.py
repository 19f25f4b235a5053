"""Clients of three real members, of which one fails."""

import signal
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from bessemer import AsyncClient, Client, Refused
from bessemer.v1.allocation_pb2 import AllocateNodesRequest, DeleteAllocationRequest
from bessemer.v1.cluster_pb2 import BackupRequest
from bessemer.v1.node_pb2 import CreateNodeRequest
from tests.testbed.cluster import Cluster

from .clients import SECONDS, Driven
from .fleet import as_admin, available_node, by_id, leader_first

pytestmark = pytest.mark.full(shard=4)


def test_streams_leave_a_frozen_member():
    """Its process has stopped, but its connections stay open."""
    with Cluster(members=3) as cluster, ThreadPoolExecutor(4) as pool:
        cluster.start_all()
        writer = cluster.enter_context(Client(cluster.member_urls()[1:], **as_admin(cluster)))
        writer.nodes.CreateNode(CreateNodeRequest(spec={"driver": "fake"}))
        clients = (
            Client(cluster.member_urls(), **as_admin(cluster)),
            Driven(AsyncClient(cluster.member_urls(), **as_admin(cluster))),
        )
        watches = [cluster.enter_context(it).watch(types=["node.created"], timeout=SECONDS) for it in clients]

        cluster.process(cluster.members[0]).send_signal(signal.SIGSTOP)
        events = [pool.submit(next, watch) for watch in watches]
        backups = [pool.submit(it.cluster.Backup, BackupRequest(), timeout=SECONDS) for it in clients]
        node = writer.nodes.CreateNode(CreateNodeRequest(spec={"driver": "fake"}))
        for event, backup in zip(events, backups, strict=True):
            assert event.result(SECONDS).subject == f"node/{node.metadata.id}"
            assert list(backup.result(SECONDS))


def test_allocate_never_splits_the_nodes_across_a_leader_failure():
    stop, granted, refusals = threading.Event(), [], []

    def compete(service):
        request = AllocateNodesRequest(count=4, spec={"resource_class": "gpu"})
        while not stop.is_set():
            try:
                response = service.AllocateNodes(request)
            except Refused as refusal:
                assert (refusal.reason, refusal.metadata.get("found")) == ("NOT_ENOUGH_NODES", "2"), refusal
                refusals.append(refusal)
                continue
            granted.append(response.allocations)
            assert len({it.status.node_id for it in response.allocations}) == 4
            assert by_id(service.iter_allocations()) == by_id(response.allocations)
            service.DeleteAllocation(DeleteAllocationRequest(group=response.group))

    def wait_for_contention():
        grants, refused = len(granted) + 10, len(refusals) + 10

        def is_reached():
            return any(job.done() for job in jobs) or (len(granted) >= grants and len(refusals) >= refused)

        cluster.wait_until(is_reached, "ten more grants and refusals")

    with Cluster(members=3) as cluster, Client(cluster.member_urls(), **as_admin(cluster)) as client:
        cluster.start_all()
        for _ in range(6):
            available_node(client, "gpu")
        # One job talks to the leader, and the other to a follower.
        urls = leader_first(cluster)
        clients = Client(urls, **as_admin(cluster)), Driven(AsyncClient(urls[::-1], **as_admin(cluster)))
        with ThreadPoolExecutor() as pool:
            jobs = [pool.submit(compete, cluster.enter_context(it).allocations) for it in clients]
            try:
                wait_for_contention()
                cluster.crash(cluster.leader())
                wait_for_contention()
            finally:
                stop.set()
        for job in jobs:
            job.result()
        # No retry has allocated twice, and no refusal has allocated anything.
        created = [it.subject for it in client.events.iter_events() if it.type == "allocation.created"]
        assert sorted(created) == sorted(f"allocation/{it.metadata.id}" for group in granted for it in group)
        assert list(client.allocations.iter_allocations()) == []
        client.verify_history()
