"""Waits by id, and the errors of a member whose upstream service has failed."""

import pickle

from bessemer import OperationFailed, TimedOut, Unavailable, Unreachable
from bessemer.v1.node_pb2 import GetNodeHealthRequest, NodeOrder
from bessemer.v1.operation_pb2 import Operation

from .clients import ClientCase
from .mock_member import MockMember, fail, hang


class Operations(ClientCase):
    def setUp(self):
        self.member = MockMember(self).on("GetOperation", Operation(state="running"))
        self.client = self.connect([self.member.url], limit_seconds=0)

    def test_wait_returns_a_success(self):
        self.member.on("WaitOperation", Operation(state="succeeded"))
        self.assertEqual(self.client.wait_for_operation("id").state, "succeeded")

    def test_wait_raises_any_other_end(self):
        self.member.on("WaitOperation", Operation(state="superseded"))
        with self.assertRaises(OperationFailed) as caught:
            self.client.wait_for_operation("id")
        self.assertEqual(pickle.loads(pickle.dumps(caught.exception)).operation.state, "superseded")

    def test_wait_outlasts_an_outage(self):
        self.member.on("WaitOperation", fail()).on("WaitOperation", Operation(state="succeeded"))
        self.assertEqual(self.client.wait_for_operation("id").state, "succeeded")

    def test_failed_service_keeps_its_reason_until_the_timeout(self):
        self.member.on("SubmitOrder", fail(reason="NO_IMAGE_CACHE"))
        with self.assertRaises(TimedOut) as caught:
            self.client.nodes.SubmitOrder(NodeOrder(), timeout=2)
        self.assertEqual(pickle.loads(pickle.dumps(caught.exception)).reason, "NO_IMAGE_CACHE")

    def test_read_keeps_an_answer_beside_a_silent_member(self):
        self.member.on("GetNodeHealth", fail(reason="NO_CONDUCTOR_ONLINE")).on("GetNodeHealth", hang)
        with self.assertRaises(TimedOut) as caught:
            self.client.nodes.GetNodeHealth(GetNodeHealthRequest(), timeout=2)
        self.assertEqual(caught.exception.reason, "NO_CONDUCTOR_ONLINE")

    def test_timeout_of_a_wait_does_not_blame_the_cluster(self):
        self.member.on("WaitOperation", hang)
        with self.assertRaises(TimeoutError) as caught:
            self.client.wait_for_operation("id", timeout=2)
        self.assertNotIsInstance(caught.exception, Unreachable)

    def test_failed_service_has_its_reason_and_is_unreachable(self):
        self.member.on("SubmitOrder", fail(reason="NO_IMAGE_CACHE"))
        with self.assertRaises(Unavailable) as caught:
            self.client.nodes.SubmitOrder(NodeOrder())
        self.assertEqual(caught.exception.reason, "NO_IMAGE_CACHE")
        self.assertIsInstance(caught.exception, Unreachable)


class AsyncOperations(Operations):
    is_async = True
