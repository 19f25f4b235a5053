"""Retries, timeouts, metadata and warnings of unary calls."""

import time
import warnings

import pytest
from opentelemetry import trace

from bessemer import ClientClosed, DeploymentWarning, Refused, TimedOut, Unreachable
from bessemer.v1 import node_pb2 as pb
from bessemer.v1.rollout_pb2 import CreateRolloutRequest, Rollout

from .clients import SECONDS
from .mock_member import fail, hang

pytestmark = pytest.mark.full(shard=4)

GET = pb.GetNodeRequest(node="one")
REPEAT = "x-bessemer-repeat-after-milliseconds"


def test_retry_keeps_the_command_id(connect, new_member):
    first, second = new_member().on("ManageNode", fail()), new_member().on("ManageNode", pb.Node())
    client, request = connect([first.url, second.url]), pb.NodeVerbRequest(node="one")
    client.nodes.ManageNode(request)
    client.nodes.ManageNode(request)
    (failed,), (retried, later) = first.requests["ManageNode"], second.requests["ManageNode"]
    assert failed == retried
    assert later.command_id != retried.command_id
    assert [REPEAT in it for it in first.metadata + second.metadata] == [False, True, False]


def test_retries_outlast_an_upgrade_of_all_members(connect, new_member):
    upgrading = fail(reason="UPGRADING")
    first = new_member().on("ManageNode", upgrading)
    second = new_member().on("ManageNode", upgrading).on("ManageNode", pb.Node(version=1))
    assert connect([first.url, second.url]).nodes.ManageNode(pb.NodeVerbRequest()).version == 1
    requests = first.requests["ManageNode"] + second.requests["ManageNode"]
    assert [it.command_id for it in requests] == 4 * [requests[0].command_id]


def test_permanent_error_is_not_retried(connect, new_member):
    for code, reason in ("INTERNAL", "STORAGE_FAILED"), ("UNAVAILABLE", "IMAGE_SOURCE_UNREACHABLE"):
        member = new_member().on("GetNode", fail(code, reason)).on("GetNode", pb.Node())
        with pytest.raises(Refused) as raised:
            connect([member.url]).nodes.GetNode(GET)
        assert (raised.value.code.name, raised.value.reason) == (code, reason)


def test_retry_waits_for_a_rate_limit_unless_it_exceeds_the_timeout(connect, member):
    member.on("GetNode", fail("RESOURCE_EXHAUSTED", "RATE_LIMITED", 200))
    member.on("GetNode", pb.Node()).on("GetNode", fail("RESOURCE_EXHAUSTED", "RATE_LIMITED", 1000 * SECONDS))
    client = connect([member.url], timeout=SECONDS)
    client.nodes.GetNode(GET)
    assert int(member.metadata[1][REPEAT]) >= 200
    with pytest.raises(Refused):
        client.nodes.GetNode(GET)


def test_timeout_interrupts_an_attempt(connect, member):
    member.on("ProbeBmc", hang)
    started = time.monotonic()
    for of_client, of_call in (0.1, None), (SECONDS, 0.1):
        with pytest.raises(TimedOut):
            connect([member.url], timeout=of_client).nodes.ProbeBmc(pb.ProbeBmcRequest(), timeout=of_call)
    assert time.monotonic() - started < SECONDS / 2


def test_retries_end_after_limit_seconds(connect, member):
    member.on("GetNode", fail())
    with pytest.raises(Unreachable, match=f"GetNode.*{member.url}.*scripted failure"):
        connect([member.url], limit_seconds=0.1).nodes.GetNode(GET)


def test_call_options_override_those_of_the_client(connect, member):
    member.on("GetNode", pb.Node())
    client = connect([member.url], token="t", actor="Zoë", metadata={"a": "1", "b": "2"})
    client.nodes.GetNode(GET, actor="bob", metadata=[("B", "3")])
    client.nodes.GetNode(GET)
    sent = [[it[key] for key in ("authorization", "x-bessemer-actor", "a", "b")] for it in member.metadata]
    assert sent == [["Bearer t", "bob", "1", "3"], ["Bearer t", "Zo?", "1", "2"]]


def test_call_sends_the_current_span(connect, member):
    member.on("GetNode", pb.Node())
    client = connect([member.url])
    with trace.use_span(trace.NonRecordingSpan(trace.SpanContext(1, 2, False, trace.TraceFlags(1)))):
        client.nodes.GetNode(GET)
        client.nodes.GetNode(GET, metadata={"traceparent": "own"})
    client.nodes.GetNode(GET)
    assert [it.get("traceparent") for it in member.metadata] == [f"00-{1:032}-{2:016}-01", "own", None]


def test_only_deployments_warn(connect, member):
    node = pb.Node(metadata={"name": "one"}, status={"warnings": ["no effect"]})
    member.on("GetNode", node).on("DeployNode", node).on("SubmitOrder", node)
    nodes = connect([member.url]).nodes
    with warnings.catch_warnings(record=True, action="always", category=DeploymentWarning) as caught:
        nodes.DeployNode(pb.DeployNodeRequest())
        nodes.SubmitOrder(pb.NodeOrder(rebuild={"node": "one"}))
        nodes.SubmitOrder(pb.NodeOrder(power={"node": "one"}))
        nodes.GetNode(GET)
    assert [str(it.message) for it in caught] == ["one: no effect"] * 2
    assert "tests/cluster/sdk/" in caught[0].filename


def test_rollout_warns(connect, member):
    member.on("CreateRollout", Rollout(status={"warnings": ["no effect"]}))
    with pytest.warns(DeploymentWarning, match="no effect"):
        connect([member.url]).rollouts.CreateRollout(CreateRolloutRequest())


def test_invalid_use_sends_nothing(connect, member):
    member.on("GetNode", pb.Node())
    client = connect([member.url])
    with pytest.raises(ValueError):
        connect([member.url.removeprefix("http://")])
    with pytest.raises(TypeError):
        client.nodes.GetNode(pb.NodeVerbRequest())
    with pytest.raises(TypeError):
        client.nodes.GetNode(GET, timeuot=1)
    with pytest.raises(ValueError):
        client.nodes.GetNode(GET, metadata={"a": "\n"})
    client.close()
    with pytest.raises(ClientClosed):
        client.nodes.GetNode(GET)
    assert member.metadata == []
