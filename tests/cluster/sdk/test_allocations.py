"""Groups of allocations, against real services."""

import uuid

import pytest

from bessemer import Client, Refused
from bessemer.v1 import allocation_pb2 as pb
from bessemer.v1.node_pb2 import GetNodeRequest, HandOverNodesRequest, NodeOrder
from tests.testbed.cluster import Cluster

from .fleet import as_admin, available_node, by_id, credentials

pytestmark = pytest.mark.full(shard=4)

HOUR = 3600


def node_ids(allocations):
    return sorted(it.status.node_id for it in allocations)


@pytest.fixture(scope="module")
def cluster():
    with Cluster() as cluster:
        cluster.start_all()
        yield cluster


@pytest.fixture(scope="module")
def racks(cluster):
    """The rack of each node, by its id."""
    with Client(cluster.member_urls(), **as_admin(cluster)) as client:
        return {available_node(client, "gpu", rack=rack).metadata.id: rack for rack in "aaabbc"}


@pytest.fixture
def client(cluster, racks, connect):
    return connect(cluster.member_urls(), credentials=credentials(cluster))


@pytest.fixture
def service(client):
    yield client.allocations
    for group in {it.status.group.name for it in listed(client.allocations)}:
        client.allocations.DeleteAllocation(pb.DeleteAllocationRequest(group=group))


def listed(service, **fields):
    return by_id(service.iter_allocations(pb.ListAllocationsRequest(**fields)))


def allocate(service, count, **fields):
    request = pb.AllocateNodesRequest(count=count, spec={"resource_class": "gpu"}, **fields)
    return service.AllocateNodes(request).allocations


def allocated_racks(service, racks, count, **fields):
    return "".join(sorted(racks[it] for it in node_ids(allocate(service, count, **fields))))


def renew(service, **fields):
    return service.RenewAllocations(pb.RenewAllocationsRequest(**fields)).allocations


def assert_short(service, condition, found, count, **fields):
    before = listed(service)
    with pytest.raises(Refused) as raised:
        allocate(service, count, **fields)
    assert raised.value.reason == "NOT_ENOUGH_NODES"
    fields = {"condition": condition, "found": str(found), "needed": str(count)}
    assert raised.value.metadata == {"cause": "NOT_ENOUGH_NODES", **fields}
    assert listed(service) == before


def test_lost_race_has_a_cause(client, service):
    (taken,) = service.AllocateNodes(pb.AllocateNodesRequest(spec={"resource_class": "gpu"})).allocations
    deploy = {"node": taken.status.node_id, "deployment": {"deploy_interface": "fake"}}
    with pytest.raises(Refused) as caught:
        client.nodes.SubmitOrder(NodeOrder(deploy=deploy, unallocated=True))
    assert (caught.value.reason, caught.value.cause) == ("INVALID_FIELD", "NODE_ALLOCATED")


def test_hand_over_takes_the_allocations_along(cleanup, client, service):
    nodes = node_ids(allocate(service, 2))
    cleanup.callback(client.nodes.HandOverNodes, HandOverNodesRequest(nodes=nodes, lessee=""))
    handed = client.nodes.HandOverNodes(HandOverNodesRequest(nodes=nodes, lessee="red"))
    assert [(it.id, list(it.warnings)) for it in handed.nodes] == [(it, []) for it in nodes]
    assert {client.nodes.GetNode(GetNodeRequest(node=it)).spec.lessee for it in nodes} == {"red"}
    assert node_ids(listed(service)) == nodes


def test_allocate_takes_all_nodes_or_none(racks, service):
    first = allocate(service, 4, name="first")
    assert [it.metadata.name for it in first] == ["first-1", "first-2", "first-3", "first-4"]
    assert_short(service, "unallocated", 2, 4, name="second")
    second = allocate(service, 2, name="second")
    assert node_ids([*first, *second]) == sorted(racks)
    assert listed(service, group="second") == by_id(second)


def test_allocate_repeats_the_outcome_of_a_command_id(service):
    accepted, refused = str(uuid.uuid4()), str(uuid.uuid4())
    first = allocate(service, 3, command_id=accepted)
    assert allocate(service, 3, command_id=accepted) == first
    assert_short(service, "unallocated", 3, 4, command_id=refused)
    service.DeleteAllocation(pb.DeleteAllocationRequest(group=first[0].status.group.name))
    assert_short(service, "unallocated", 3, 4, command_id=refused)
    assert len(allocate(service, 4)) == 4


def test_allocate_applies_a_selector(racks, service):
    assert_short(service, "selector", 3, 4, selector="extra.rack!=a")
    assert allocated_racks(service, racks, 3, selector="extra.rack in (b,c)") == "bbc"


def test_allocate_in_the_same_rack(racks, service):
    assert_short(service, "same", 3, 4, same="extra.rack")
    assert allocated_racks(service, racks, 2, same="extra.rack") == "bb"


def test_allocate_spreads_over_racks(racks, service):
    assert allocated_racks(service, racks, 3, spread="extra.rack") == "abc"
    assert_short(service, "spread", 2, 3, spread="extra.rack")
    assert allocated_racks(service, racks, 3, spread="extra.rack", max_per_value=2) == "aab"


def test_renew_postpones_all_expiries_or_none(service):
    created = allocate(service, 2, name="job", ttl_seconds=HOUR)
    with pytest.raises(Refused):
        renew(service, allocations=["job-1", "missing"])
    assert listed(service) == by_id(created)
    for old, new in zip(created, renew(service, group="job", ttl_seconds=2 * HOUR), strict=True):
        assert new.status.expires_at.seconds >= old.status.expires_at.seconds + HOUR


def test_expiry_frees_only_the_expired_group(client, cluster, service):
    kept, freed = allocate(service, 2, ttl_seconds=HOUR), allocate(service, 4, name="job", ttl_seconds=HOUR)
    try:
        renew(service, group="job", ttl_seconds=1)
    except Refused as refusal:
        # On a slow host, the group expires before the response is built.
        assert refusal.code.name == "NOT_FOUND"
    cluster.wait_until(lambda: not listed(service, group="job"), "the group to expire")
    assert listed(service) == by_id(kept)
    with pytest.raises(Refused) as raised:
        renew(service, group="job")
    assert raised.value.code.name == "NOT_FOUND"
    for node_id in node_ids(freed):
        node = client.nodes.GetNode(GetNodeRequest(node=node_id))
        assert node.status.provision_state == "available"
    assert node_ids(allocate(service, 4)) == node_ids(freed)
