"""The example controller against three members, through a leader kill and its own restart."""

import json

import pytest

from bessemer import Client
from bessemer.v1 import node_pb2 as pb
from tests.testbed.cluster import REPOSITORY, Cluster

from . import PYTHON
from .clients import SECONDS
from .fleet import available_node, leader_first, new_image

pytestmark = pytest.mark.full(shard=4)

PROGRAM = REPOSITORY / "sdk/python/examples/controller.py"
COUNT = 2
DEPLOYED = {"deploying", "wait call-back", "active"}


def test_controller_keeps_the_count_and_never_exceeds_it():
    # Only a cluster without logins records the example's own actor.
    with Cluster(members=3, tls=False) as cluster, Client(cluster.member_urls(), timeout=SECONDS) as client:
        image = new_image(cluster)
        cluster.start_all()
        # Allocations take the oldest node first, so this one is certain to be deployed.
        broken = broken_node(client)
        for _ in range(COUNT + 1):
            available_node(client, "web")
        leader, urls = cluster.leader(), leader_first(cluster)

        def start(name, count):
            cluster.serve(name, [*PYTHON, PROGRAM, ",".join(urls), "web", "web", str(count), image])

        watcher = cluster.enter_context(Client(urls, limit_seconds=SECONDS))
        history = watcher.watch(0, timeout=6 * SECONDS)
        requests = watcher.watch(types=["node.deployment_requested"], timeout=SECONDS)

        start("first", COUNT)
        next(requests)
        cluster.crash(leader)
        active = wait_for_active(cluster, client, COUNT)
        assert client.nodes.GetNode(pb.GetNodeRequest(node=broken)).status.maintenance_reason == "failed in web"

        # The controller is killed while it replaces a machine, and two others take over.
        allocations = client.watch(types=["allocation.created"], timeout=SECONDS)
        client.nodes.UndeployNode(pb.NodeVerbRequest(node=active[0]))
        next(allocations)
        cluster.crash("first")
        start("second", COUNT)
        start("third", COUNT)
        wait_for_active(cluster, client, COUNT)
        client.nodes.UndeployNode(pb.NodeVerbRequest(node=active[1]))
        wait_for_active(cluster, client, COUNT)

        cluster.crash("second")
        cluster.crash("third")
        start("smaller", COUNT - 1)
        wait_for_active(cluster, client, COUNT - 1)

        events = list(client.events.iter_events())
        assert [next(history).hash for _ in events] == [event.hash for event in events]
        assert max(deployed_counts(events)) == COUNT
        # One deployment failed, and two were replaced.
        actors = [event.actor for event in events if event.type == "node.deployment_requested"]
        assert actors == ["pool-web"] * (COUNT + 3)


def broken_node(client):
    node_id = available_node(client, "web").metadata.id
    request = pb.UpdateNodeRequest(node=node_id, update_mask={"paths": ["spec.properties.root_device"]})
    request.spec.properties["root_device"] = {"serial": "missing"}
    client.nodes.UpdateNode(request)
    return node_id


def wait_for_active(cluster, client, count):
    def active():
        return [it.metadata.id for it in client.nodes.iter_nodes() if it.status.provision_state == "active"]

    cluster.wait_until(lambda: len(active()) == count, f"{count} active nodes")
    return active()


def deployed_counts(events):
    states = {}
    for event in events:
        if event.type == "node.provision_state_changed":
            states[event.subject] = json.loads(event.record)["event"]["data"]["to"]
            yield sum(state in DEPLOYED for state in states.values())
