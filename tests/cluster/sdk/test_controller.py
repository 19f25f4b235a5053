"""The example controller against three members, through a leader kill and its own restart."""

import json
import sys
import unittest

from tests.testbed.cluster import REPOSITORY

from bessemer import Client
from bessemer.v1 import node_pb2 as pb

from .clients import SECONDS
from .fleet import Fleet, available_node

COUNT = 2
DEPLOYED = {"deploying", "wait call-back", "active"}


class Controller(unittest.TestCase):
    def test_controller_keeps_the_count_and_never_exceeds_it(self):
        # Only a cluster without logins records the example's own actor.
        with Fleet(members=3, tls=False) as fleet, Client(fleet.urls, timeout=SECONDS) as client:
            self.fleet, self.client, self.image = fleet, client, fleet.image()
            fleet.start_all()
            # Allocations take the oldest node first, so this one is certain to be deployed.
            broken = self.broken_node()
            for _ in range(COUNT + 1):
                available_node(client, "web")
            leader = fleet.leader(client)
            self.urls = sorted(fleet.urls, key=lambda url: url != fleet.url(leader))
            watcher = fleet.enter_context(Client(self.urls, limit_seconds=SECONDS))
            history = watcher.watch(0, timeout=6 * SECONDS)
            requests = watcher.watch(types=["node.deployment_requested"], timeout=SECONDS)

            self.start("first", COUNT)
            next(requests)
            fleet.kill(leader)
            active = self.wait_for_active(COUNT)
            self.assertEqual(
                client.nodes.GetNode(pb.GetNodeRequest(node=broken)).status.maintenance_reason, "failed in web"
            )

            # The controller is killed while it replaces a machine, and two others take over.
            allocations = client.watch(types=["allocation.created"], timeout=SECONDS)
            client.nodes.UndeployNode(pb.NodeVerbRequest(node=active[0]))
            next(allocations)
            fleet.kill("first")
            self.start("second", COUNT)
            self.start("third", COUNT)
            self.wait_for_active(COUNT)
            client.nodes.UndeployNode(pb.NodeVerbRequest(node=active[1]))
            self.wait_for_active(COUNT)

            fleet.kill("second")
            fleet.kill("third")
            self.start("smaller", COUNT - 1)
            self.wait_for_active(COUNT - 1)

            events = list(client.events.iter_events())
            self.assertEqual([next(history).hash for _ in events], [event.hash for event in events])
            self.assertEqual(max(deployed_counts(events)), COUNT)
            # One deployment failed, and two were replaced.
            actors = [event.actor for event in events if event.type == "node.deployment_requested"]
            self.assertEqual(actors, ["pool-web"] * (COUNT + 3))

    def broken_node(self):
        node_id = available_node(self.client, "web").metadata.id
        request = pb.UpdateNodeRequest(node=node_id, update_mask={"paths": ["spec.properties.root_device"]})
        request.spec.properties["root_device"] = {"serial": "missing"}
        self.client.nodes.UpdateNode(request)
        return node_id

    def start(self, name, count):
        program = REPOSITORY / "sdk/python/examples/controller.py"
        self.fleet.serve(name, [sys.executable, program, ",".join(self.urls), "web", "web", str(count), self.image])

    def wait_for_active(self, count):
        def active():
            return [it.metadata.id for it in self.client.nodes.iter_nodes() if it.status.provision_state == "active"]

        self.fleet.wait_until(lambda: len(active()) == count, f"{count} active nodes")
        return active()


def deployed_counts(events):
    states = {}
    for event in events:
        if event.type == "node.provision_state_changed":
            states[event.subject] = json.loads(event.record)["event"]["data"]["to"]
            yield sum(state in DEPLOYED for state in states.values())
