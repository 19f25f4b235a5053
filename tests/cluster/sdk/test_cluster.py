"""Both clients against real services, with TLS."""

import unittest
import uuid

import grpc

from bessemer import NodeFailed, Refused, goals
from bessemer.v1 import node_pb2 as pb
from bessemer.v1.console_pb2 import ConsoleRequest
from bessemer.v1.event_pb2 import ListEventsRequest
from bessemer.v1.node_watch_pb2 import WatchNodesRequest
from bessemer.v1.operation_pb2 import GetOperationRequest

from .clients import SECONDS, ClientCase
from .fleet import MIB, Fleet, available_node


def setUpModule():
    global fleet
    fleet = unittest.enterModuleContext(Fleet())
    (fleet.dir / "shared").mkdir()
    fleet.start_all(cache={"file_roots": [str(fleet.dir / "shared")]})


class RealCluster(ClientCase):
    def setUp(self):
        self.client = self.connect(fleet.urls, credentials=fleet.credentials)
        self.filter = pb.NodeFilter(resource_class=f"class-{uuid.uuid4()}")

    def create(self, traits=(), **extra):
        spec = pb.NodeSpec(driver="fake", resource_class=self.filter.resource_class, traits=traits, extra=extra)
        return self.client.nodes.CreateNode(pb.CreateNodeRequest(spec=spec)).metadata.id

    def test_watch_starts_at_the_call(self):
        events = self.client.watch(types=["node.created"], timeout=SECONDS)
        node_id = self.create()
        self.assertEqual(next(events).subject, f"node/{node_id}")

    def test_watch_rejects_an_unknown_event_type(self):
        self.assertRaisesRegex(Refused, "node.craeted", self.client.watch, types=["node.craeted"])

    def test_paging_returns_every_item(self):
        created = [self.create() for _ in range(5)]
        listed = self.client.nodes.iter_nodes(pb.ListNodesRequest(page_size=2, filter=self.filter))
        self.assertCountEqual([node.metadata.id for node in listed], created)
        revisions = [it.revision for it in self.client.events.iter_events(ListEventsRequest(page_size=4))]
        self.assertEqual(revisions, list(range(1, max(len(revisions), 5) + 1)))

    def test_watch_continues_from_a_list(self):
        self.create()
        (page,) = self.client.nodes.pages_of_nodes(pb.ListNodesRequest(filter=self.filter))
        added = self.create()
        request = WatchNodesRequest(after_revision=page.revision, history_id=page.history_id, filter=self.filter)
        with self.client.node_watch.WatchNodes(request, timeout=SECONDS) as updates:
            update = next(it for it in updates if it.nodes)
        self.assertEqual(([node.metadata.id for node in update.nodes], update.reset), ([added], False))

    def test_cache_follows_changes(self):
        deleted, moved = self.create(), self.create()
        with self.client.node_cache(self.filter) as cache:
            self.assertEqual(len(cache.nodes()), 2)
            added = self.create()
            self.client.nodes.DeleteNode(pb.DeleteNodeRequest(node=deleted))
            mask = {"paths": ["spec.resource_class"]}
            self.client.nodes.UpdateNode(
                pb.UpdateNodeRequest(node=moved, spec={"resource_class": "x"}, update_mask=mask)
            )
            while [node.metadata.id for node in cache.nodes()] != [added]:
                self.assertTrue(cache.wait_for_change(SECONDS))
            self.assertGreater(cache.revision, 0)

    def test_list_applies_a_selector(self):
        one, two, bare = self.create(["CUSTOM_GPU"], rack="r1"), self.create(rack="r2"), self.create()
        cases = {
            "extra.rack=r1": [one],
            "extra.rack=r3": [],
            "extra.rack!=r1": [two, bare],
            "extra.rack in (r1,r2),trait!=CUSTOM_GPU": [two],
        }
        for selector, expected in cases.items():
            self.filter.selector = selector
            listed = self.client.nodes.iter_nodes(pb.ListNodesRequest(page_size=1, filter=self.filter))
            self.assertCountEqual([node.metadata.id for node in listed], expected, selector)

    def test_cache_rejects_an_invalid_selector(self):
        for selector in "rack=r1", "extra.rack in (", " ":
            with self.assertRaises(Refused) as raised:
                self.client.node_cache(pb.NodeFilter(selector=selector))
            self.assertIs(raised.exception.code, grpc.StatusCode.INVALID_ARGUMENT)

    def test_cache_follows_a_node_into_and_out_of_a_selector(self):
        node_id, self.filter.selector = self.create(rack="r2"), "extra.rack=r1"
        with self.client.node_cache(self.filter) as cache:
            self.assertFalse(cache.nodes())
            for rack, expected in ("r1", [node_id]), ("r3", []):
                spec, mask = pb.NodeSpec(extra={"rack": rack}), {"paths": ["spec.extra.rack"]}
                self.client.nodes.UpdateNode(pb.UpdateNodeRequest(node=node_id, spec=spec, update_mask=mask))
                while [node.metadata.id for node in cache.nodes()] != expected:
                    self.assertTrue(cache.wait_for_change(SECONDS))

    def test_watch_with_a_selector_accepts_responses_without_nodes(self):
        self.filter.selector = "extra.rack=r1"
        (page,) = self.client.nodes.pages_of_nodes(pb.ListNodesRequest(filter=self.filter))
        request = WatchNodesRequest(after_revision=page.revision, history_id=page.history_id, filter=self.filter)
        with self.client.node_watch.WatchNodes(request, timeout=SECONDS) as updates:
            self.create(rack="r2")
            self.assertFalse(next(it for it in updates if it.revision > page.revision).nodes)

    def test_uploaded_image_is_deployed_and_not_sent_twice(self):
        path, progress = fleet.image(), []
        image = self.client.upload_if_needed(path, on_progress=lambda *sizes: progress.append(sizes), timeout=SECONDS)
        self.assertEqual(progress[-1], (4 * MIB, 4 * MIB))
        again = self.client.upload_if_needed(path, on_progress=lambda *_: self.fail("sent twice"), timeout=SECONDS)
        self.assertEqual(again.source, image.source)
        node_id = available_node(self.client).metadata.id
        node = self.client.nodes.DeployNode(pb.DeployNodeRequest(node=node_id, deployment={"image": image}))
        self.client.wait_for_state(node, "active", SECONDS)
        with open(fleet.machine(node_id) / "disk.img", "rb") as disk:
            self.assertTrue(disk.read(4 * MIB) == path.read_bytes())

    def test_upload_is_skipped_for_a_readable_file(self):
        path = fleet.image().rename(fleet.dir / "shared/disk.raw")
        self.assertEqual(self.client.upload_if_needed(path, timeout=SECONDS).source, path.as_uri())

    def test_wait_raises_after_failed_staging(self):
        name, nodes = available_node(self.client).metadata.name, self.client.nodes
        image = pb.ImageSpec(source=fleet.image().rename(fleet.dir / "shared/bad.raw").as_uri(), checksum="0" * 64)
        nodes.StageImage(pb.StageImageRequest(node=name, image=image))
        with self.assertRaises(NodeFailed) as raised:
            self.client.wait_for_state(name, "available", SECONDS)
        self.assertEqual(raised.exception.node.status.failure_reason, "IMAGE_CHECKSUM_MISMATCH")
        # The old error does not fail later operations.
        self.client.wait_for_state(nodes.ManageNode(pb.NodeVerbRequest(node=name)), "manageable", SECONDS)
        self.client.wait_for_state(nodes.ProvideNode(pb.NodeVerbRequest(node=name)), "available", SECONDS)

    def test_wait_is_not_satisfied_by_another_deployment(self):
        name, nodes = available_node(self.client).metadata.name, self.client.nodes
        source = fleet.image().rename(fleet.dir / f"shared/{name}.raw").as_uri()
        bad, good = ({"image": {"source": source, "checksum": checksum}} for checksum in ("0" * 64, ""))
        own = nodes.DeployNode(pb.DeployNodeRequest(node=name, deployment=bad))
        self.client.wait_for_state(own, "deploy failed", SECONDS)
        other = nodes.DeployNode(pb.DeployNodeRequest(node=name, deployment=good))
        self.client.wait_for_state(other, "active", SECONDS)
        self.assertRaisesRegex(NodeFailed, "checksum", self.client.wait_for_state, own, "active", SECONDS)
        operation = self.client.operations.GetOperation(GetOperationRequest(operation=own.status.operation.id))
        self.assertEqual((operation.state, operation.reason), ("failed", "IMAGE_CHECKSUM_MISMATCH"))

    def test_console_opens_and_ends_with_its_input(self):
        name = available_node(self.client).metadata.name
        node = self.client.nodes.SetNodePower(pb.SetNodePowerRequest(node=name, target=pb.POWER_TARGET_ON))
        self.client.wait_for(node, goals.power(pb.POWER_STATE_ON), SECONDS)
        request = ConsoleRequest(open={"node": name})
        with self.client.console.OpenConsole(request, timeout=SECONDS) as console:
            self.assertTrue(next(console).HasField("opened"))
            with self.assertRaises(Refused) as raised:
                self.client.console.OpenConsole(request, timeout=SECONDS)
            self.assertEqual(raised.exception.reason, "CONSOLE_IN_USE")
            console.send(ConsoleRequest(typed=b"\n"))
            console.done_sending()
            self.assertTrue(all(it.HasField("printed") for it in console))


class AsyncRealCluster(RealCluster):
    is_async = True
