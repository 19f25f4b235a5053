"""Retries, timeouts, metadata and warnings of unary calls."""

import time
import warnings

from opentelemetry import trace

from bessemer import ClientClosed, DeploymentWarning, Refused, TimedOut, Unreachable
from bessemer.v1 import node_pb2 as pb
from bessemer.v1.rollout_pb2 import CreateRolloutRequest, Rollout

from .clients import SECONDS, ClientCase
from .mock_member import MockMember, fail, hang

GET = pb.GetNodeRequest(node="one")
REPEAT = "x-bessemer-repeat-after-milliseconds"


class Calls(ClientCase):
    def test_retry_keeps_the_command_id(self):
        first, second = MockMember(self).on("ManageNode", fail()), MockMember(self).on("ManageNode", pb.Node())
        client, request = self.connect([first.url, second.url]), pb.NodeVerbRequest(node="one")
        client.nodes.ManageNode(request)
        client.nodes.ManageNode(request)
        (failed,), (retried, later) = first.requests["ManageNode"], second.requests["ManageNode"]
        self.assertEqual(failed, retried)
        self.assertNotEqual(later.command_id, retried.command_id)
        self.assertEqual([REPEAT in it for it in first.metadata + second.metadata], [False, True, False])

    def test_retries_outlast_an_upgrade_of_all_members(self):
        upgrading = fail(reason="UPGRADING")
        first = MockMember(self).on("ManageNode", upgrading)
        second = MockMember(self).on("ManageNode", upgrading).on("ManageNode", pb.Node(version=1))
        self.assertEqual(self.connect([first.url, second.url]).nodes.ManageNode(pb.NodeVerbRequest()).version, 1)
        requests = first.requests["ManageNode"] + second.requests["ManageNode"]
        self.assertEqual([it.command_id for it in requests], 4 * [requests[0].command_id])

    def test_permanent_error_is_not_retried(self):
        for code, reason in ("INTERNAL", "STORAGE_FAILED"), ("UNAVAILABLE", "IMAGE_SOURCE_UNREACHABLE"):
            member = MockMember(self).on("GetNode", fail(code, reason)).on("GetNode", pb.Node())
            with self.assertRaises(Refused) as raised:
                self.connect([member.url]).nodes.GetNode(GET)
            self.assertEqual((raised.exception.code.name, raised.exception.reason), (code, reason))

    def test_retry_waits_for_a_rate_limit_unless_it_exceeds_the_timeout(self):
        member = MockMember(self).on("GetNode", fail("RESOURCE_EXHAUSTED", "RATE_LIMITED", 200))
        member.on("GetNode", pb.Node()).on("GetNode", fail("RESOURCE_EXHAUSTED", "RATE_LIMITED", 1000 * SECONDS))
        client = self.connect([member.url], timeout=SECONDS)
        client.nodes.GetNode(GET)
        self.assertGreaterEqual(int(member.metadata[1][REPEAT]), 200)
        self.assertRaises(Refused, client.nodes.GetNode, GET)

    def test_timeout_interrupts_an_attempt(self):
        member = MockMember(self).on("ProbeBmc", hang)
        started = time.monotonic()
        for of_client, of_call in (0.1, None), (SECONDS, 0.1):
            with self.assertRaises(TimedOut):
                self.connect([member.url], timeout=of_client).nodes.ProbeBmc(pb.ProbeBmcRequest(), timeout=of_call)
        self.assertLess(time.monotonic() - started, SECONDS / 2)

    def test_retries_end_after_limit_seconds(self):
        member = MockMember(self).on("GetNode", fail())
        with self.assertRaisesRegex(Unreachable, f"GetNode.*{member.url}.*scripted failure"):
            self.connect([member.url], limit_seconds=0.1).nodes.GetNode(GET)

    def test_call_options_override_those_of_the_client(self):
        member = MockMember(self).on("GetNode", pb.Node())
        client = self.connect([member.url], token="t", actor="Zoë", metadata={"a": "1", "b": "2"})
        client.nodes.GetNode(GET, actor="bob", metadata=[("B", "3")])
        client.nodes.GetNode(GET)
        sent = [[it[key] for key in ("authorization", "x-bessemer-actor", "a", "b")] for it in member.metadata]
        self.assertEqual(sent, [["Bearer t", "bob", "1", "3"], ["Bearer t", "Zo?", "1", "2"]])

    def test_call_sends_the_current_span(self):
        member = MockMember(self).on("GetNode", pb.Node())
        client = self.connect([member.url])
        with trace.use_span(trace.NonRecordingSpan(trace.SpanContext(1, 2, False, trace.TraceFlags(1)))):
            client.nodes.GetNode(GET)
            client.nodes.GetNode(GET, metadata={"traceparent": "own"})
        client.nodes.GetNode(GET)
        self.assertEqual([it.get("traceparent") for it in member.metadata], [f"00-{1:032}-{2:016}-01", "own", None])

    def test_only_deployments_warn(self):
        node = pb.Node(metadata={"name": "one"}, status={"warnings": ["no effect"]})
        member = MockMember(self).on("GetNode", node).on("DeployNode", node).on("SubmitOrder", node)
        nodes = self.connect([member.url]).nodes
        with warnings.catch_warnings(record=True, action="always", category=DeploymentWarning) as caught:
            nodes.DeployNode(pb.DeployNodeRequest())
            nodes.SubmitOrder(pb.NodeOrder(rebuild={"node": "one"}))
            nodes.SubmitOrder(pb.NodeOrder(power={"node": "one"}))
            nodes.GetNode(GET)
        self.assertEqual([str(it.message) for it in caught], ["one: no effect"] * 2)
        self.assertIn("tests/cluster/sdk/", caught[0].filename)

    def test_rollout_warns(self):
        member = MockMember(self).on("CreateRollout", Rollout(status={"warnings": ["no effect"]}))
        with self.assertWarnsRegex(DeploymentWarning, "no effect"):
            self.connect([member.url]).rollouts.CreateRollout(CreateRolloutRequest())

    def test_invalid_use_sends_nothing(self):
        member = MockMember(self).on("GetNode", pb.Node())
        client = self.connect([member.url])
        self.assertRaises(ValueError, self.connect, [member.url.removeprefix("http://")])
        self.assertRaises(TypeError, client.nodes.GetNode, pb.NodeVerbRequest())
        self.assertRaises(TypeError, client.nodes.GetNode, GET, timeuot=1)
        self.assertRaises(ValueError, client.nodes.GetNode, GET, metadata={"a": "\n"})
        client.close()
        self.assertRaises(ClientClosed, client.nodes.GetNode, GET)
        self.assertEqual(member.metadata, [])


class AsyncCalls(Calls):
    is_async = True
