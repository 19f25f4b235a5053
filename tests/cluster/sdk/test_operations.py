"""Waits by id, and the errors of a member whose upstream service has failed."""

import pickle

import pytest

from bessemer import OperationFailed, TimedOut, Unavailable, Unreachable
from bessemer.v1.node_pb2 import GetNodeHealthRequest, NodeOrder
from bessemer.v1.operation_pb2 import Operation

from .mock_member import fail, hang

pytestmark = pytest.mark.full(shard=4)


@pytest.fixture
def client(connect, member):
    return connect([member.on("GetOperation", Operation(state="running")).url], limit_seconds=0)


def test_wait_returns_a_success(client, member):
    member.on("WaitOperation", Operation(state="succeeded"))
    assert client.wait_for_operation("id").state == "succeeded"


def test_wait_raises_any_other_end(client, member):
    member.on("WaitOperation", Operation(state="superseded"))
    with pytest.raises(OperationFailed) as caught:
        client.wait_for_operation("id")
    assert pickle.loads(pickle.dumps(caught.value)).operation.state == "superseded"


def test_wait_outlasts_an_outage(client, member):
    member.on("WaitOperation", fail()).on("WaitOperation", Operation(state="succeeded"))
    assert client.wait_for_operation("id").state == "succeeded"


def test_failed_service_keeps_its_reason_until_the_timeout(client, member):
    member.on("SubmitOrder", fail(reason="NO_IMAGE_CACHE"))
    with pytest.raises(TimedOut) as caught:
        client.nodes.SubmitOrder(NodeOrder(), timeout=2)
    assert pickle.loads(pickle.dumps(caught.value)).reason == "NO_IMAGE_CACHE"


def test_read_keeps_an_answer_beside_a_silent_member(client, member):
    member.on("GetNodeHealth", fail(reason="NO_CONDUCTOR_ONLINE")).on("GetNodeHealth", hang)
    with pytest.raises(TimedOut) as caught:
        client.nodes.GetNodeHealth(GetNodeHealthRequest(), timeout=2)
    assert caught.value.reason == "NO_CONDUCTOR_ONLINE"


def test_timeout_of_a_wait_does_not_blame_the_cluster(client, member):
    member.on("WaitOperation", hang)
    with pytest.raises(TimeoutError) as caught:
        client.wait_for_operation("id", timeout=2)
    assert not isinstance(caught.value, Unreachable)


def test_failed_service_has_its_reason_and_is_unreachable(client, member):
    member.on("SubmitOrder", fail(reason="NO_IMAGE_CACHE"))
    with pytest.raises(Unavailable) as caught:
        client.nodes.SubmitOrder(NodeOrder())
    assert caught.value.reason == "NO_IMAGE_CACHE"
    assert isinstance(caught.value, Unreachable)
