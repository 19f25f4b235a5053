"""Both clients against real services, with TLS."""

import uuid

import grpc
import pytest

from bessemer import NodeFailed, Refused, goals
from bessemer.v1 import node_pb2 as pb
from bessemer.v1.console_pb2 import ConsoleRequest
from bessemer.v1.event_pb2 import ListEventsRequest
from bessemer.v1.node_watch_pb2 import WatchNodesRequest
from bessemer.v1.operation_pb2 import GetOperationRequest
from tests.testbed.cluster import Cluster

from .clients import SECONDS
from .fleet import MIB, available_node, credentials, new_image

pytestmark = pytest.mark.full(shard=4)


@pytest.fixture(scope="module")
def cluster():
    with Cluster() as cluster:
        (cluster.dir / "shared").mkdir()
        cluster.start_all(cache={"file_roots": [str(cluster.dir / "shared")]})
        yield cluster


@pytest.fixture
def client(cluster, connect):
    return connect(cluster.member_urls(), credentials=credentials(cluster))


@pytest.fixture
def own_nodes():
    """Selects the nodes that this test has created."""
    return pb.NodeFilter(resource_class=f"class-{uuid.uuid4()}")


@pytest.fixture
def create(client, own_nodes):
    def create(traits=(), **extra):
        spec = pb.NodeSpec(driver="fake", resource_class=own_nodes.resource_class, traits=traits, extra=extra)
        return client.nodes.CreateNode(pb.CreateNodeRequest(spec=spec)).metadata.id

    return create


def test_watch_starts_at_the_call(client, create):
    events = client.watch(types=["node.created"], timeout=SECONDS)
    node_id = create()
    assert next(events).subject == f"node/{node_id}"


def test_watch_rejects_an_unknown_event_type(client):
    with pytest.raises(Refused, match="node.craeted"):
        client.watch(types=["node.craeted"])


def test_paging_returns_every_item(client, create, own_nodes):
    created = [create() for _ in range(5)]
    listed = client.nodes.iter_nodes(pb.ListNodesRequest(page_size=2, filter=own_nodes))
    assert sorted(node.metadata.id for node in listed) == sorted(created)
    revisions = [it.revision for it in client.events.iter_events(ListEventsRequest(page_size=4))]
    assert revisions == list(range(1, max(len(revisions), 5) + 1))


def test_watch_continues_from_a_list(client, create, own_nodes):
    create()
    (page,) = client.nodes.pages_of_nodes(pb.ListNodesRequest(filter=own_nodes))
    added = create()
    request = WatchNodesRequest(after_revision=page.revision, history_id=page.history_id, filter=own_nodes)
    with client.node_watch.WatchNodes(request, timeout=SECONDS) as updates:
        update = next(it for it in updates if it.nodes)
    assert ([node.metadata.id for node in update.nodes], update.reset) == ([added], False)


def test_cache_follows_changes(client, create, own_nodes):
    deleted, moved = create(), create()
    with client.node_cache(own_nodes) as cache:
        assert len(cache.nodes()) == 2
        added = create()
        client.nodes.DeleteNode(pb.DeleteNodeRequest(node=deleted))
        mask = {"paths": ["spec.resource_class"]}
        client.nodes.UpdateNode(pb.UpdateNodeRequest(node=moved, spec={"resource_class": "x"}, update_mask=mask))
        while [node.metadata.id for node in cache.nodes()] != [added]:
            assert cache.wait_for_change(SECONDS)
        assert cache.revision > 0


def test_list_applies_a_selector(client, create, own_nodes):
    one, two, bare = create(["CUSTOM_GPU"], rack="r1"), create(rack="r2"), create()
    cases = {
        "extra.rack=r1": [one],
        "extra.rack=r3": [],
        "extra.rack!=r1": [two, bare],
        "extra.rack in (r1,r2),trait!=CUSTOM_GPU": [two],
    }
    for selector, expected in cases.items():
        own_nodes.selector = selector
        listed = client.nodes.iter_nodes(pb.ListNodesRequest(page_size=1, filter=own_nodes))
        assert sorted(node.metadata.id for node in listed) == sorted(expected), selector


def test_cache_rejects_an_invalid_selector(client):
    for selector in "rack=r1", "extra.rack in (", " ":
        with pytest.raises(Refused) as raised:
            client.node_cache(pb.NodeFilter(selector=selector))
        assert raised.value.code is grpc.StatusCode.INVALID_ARGUMENT


def test_cache_follows_a_node_into_and_out_of_a_selector(client, create, own_nodes):
    node_id, own_nodes.selector = create(rack="r2"), "extra.rack=r1"
    with client.node_cache(own_nodes) as cache:
        assert not cache.nodes()
        for rack, expected in ("r1", [node_id]), ("r3", []):
            spec, mask = pb.NodeSpec(extra={"rack": rack}), {"paths": ["spec.extra.rack"]}
            client.nodes.UpdateNode(pb.UpdateNodeRequest(node=node_id, spec=spec, update_mask=mask))
            while [node.metadata.id for node in cache.nodes()] != expected:
                assert cache.wait_for_change(SECONDS)


def test_watch_with_a_selector_accepts_responses_without_nodes(client, create, own_nodes):
    own_nodes.selector = "extra.rack=r1"
    (page,) = client.nodes.pages_of_nodes(pb.ListNodesRequest(filter=own_nodes))
    request = WatchNodesRequest(after_revision=page.revision, history_id=page.history_id, filter=own_nodes)
    with client.node_watch.WatchNodes(request, timeout=SECONDS) as updates:
        create(rack="r2")
        assert not next(it for it in updates if it.revision > page.revision).nodes


def test_uploaded_image_is_deployed_and_not_sent_twice(client, cluster):
    path, progress = new_image(cluster), []
    image = client.upload_if_needed(path, on_progress=lambda *sizes: progress.append(sizes), timeout=SECONDS)
    assert progress[-1] == (4 * MIB, 4 * MIB)
    again = client.upload_if_needed(path, on_progress=lambda *_: pytest.fail("sent twice"), timeout=SECONDS)
    assert again.source == image.source
    node_id = available_node(client).metadata.id
    node = client.nodes.DeployNode(pb.DeployNodeRequest(node=node_id, deployment={"image": image}))
    client.wait_for_state(node, "active", SECONDS)
    with open(cluster.machine(node_id) / "disk.img", "rb") as disk:
        assert disk.read(4 * MIB) == path.read_bytes()


def test_upload_is_skipped_for_a_readable_file(client, cluster):
    path = new_image(cluster).rename(cluster.dir / "shared/disk.raw")
    assert client.upload_if_needed(path, timeout=SECONDS).source == path.as_uri()


def test_wait_raises_after_failed_staging(client, cluster):
    name, nodes = available_node(client).metadata.name, client.nodes
    image = pb.ImageSpec(source=new_image(cluster).rename(cluster.dir / "shared/bad.raw").as_uri(), checksum="0" * 64)
    nodes.StageImage(pb.StageImageRequest(node=name, image=image))
    with pytest.raises(NodeFailed) as raised:
        client.wait_for_state(name, "available", SECONDS)
    assert raised.value.node.status.failure_reason == "IMAGE_CHECKSUM_MISMATCH"
    # The old error does not fail later operations.
    client.wait_for_state(nodes.ManageNode(pb.NodeVerbRequest(node=name)), "manageable", SECONDS)
    client.wait_for_state(nodes.ProvideNode(pb.NodeVerbRequest(node=name)), "available", SECONDS)


def test_wait_is_not_satisfied_by_another_deployment(client, cluster):
    name, nodes = available_node(client).metadata.name, client.nodes
    source = new_image(cluster).rename(cluster.dir / f"shared/{name}.raw").as_uri()
    bad, good = ({"image": {"source": source, "checksum": checksum}} for checksum in ("0" * 64, ""))
    own = nodes.DeployNode(pb.DeployNodeRequest(node=name, deployment=bad))
    client.wait_for_state(own, "deploy failed", SECONDS)
    other = nodes.DeployNode(pb.DeployNodeRequest(node=name, deployment=good))
    client.wait_for_state(other, "active", SECONDS)
    with pytest.raises(NodeFailed, match="checksum"):
        client.wait_for_state(own, "active", SECONDS)
    operation = client.operations.GetOperation(GetOperationRequest(operation=own.status.operation.id))
    assert (operation.state, operation.reason) == ("failed", "IMAGE_CHECKSUM_MISMATCH")


def test_console_opens_and_ends_with_its_input(client):
    name = available_node(client).metadata.name
    node = client.nodes.SetNodePower(pb.SetNodePowerRequest(node=name, target=pb.POWER_TARGET_ON))
    client.wait_for(node, goals.power(pb.POWER_STATE_ON), SECONDS)
    request = ConsoleRequest(open={"node": name})
    with client.console.OpenConsole(request, timeout=SECONDS) as console:
        assert next(console).HasField("opened")
        with pytest.raises(Refused) as raised:
            client.console.OpenConsole(request, timeout=SECONDS)
        assert raised.value.reason == "CONSOLE_IN_USE"
        console.send(ConsoleRequest(typed=b"\n"))
        console.done_sending()
        assert all(it.HasField("printed") for it in console)
