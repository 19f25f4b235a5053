"""Goals, and waiting for them."""

import json
import uuid

import pytest

from bessemer import NodeFailed, Refused, goals
from bessemer.v1.node_pb2 import POWER_STATE_ON, Node
from bessemer.v1.node_watch_pb2 import WatchNodesResponse
from tests.testbed.cluster import REPOSITORY

from .clients import SECONDS
from .mock_member import fail, hang

pytestmark = pytest.mark.full(shard=4)

ID = str(uuid.uuid4())


def node(state="available", target="", version=1, **status):
    status |= {"provision_state": state, "target_provision_state": target}
    return Node(metadata={"id": ID}, version=version, status=status)


def with_error(state, kind, step_state):
    return node(state, last_error="error", plan={"kind": kind, "steps": [{"state": f"STEP_STATE_{step_state}"}]})


DEPLOYING, ACTIVE = node("deploying", "active", 2), node("active", version=3)


@pytest.mark.parametrize(
    ("goal", "given", "expected"),
    [
        (goals.state("deploying"), DEPLOYING, True),
        (goals.state("active"), node(), NodeFailed),
        (goals.state("active", is_requested=False), node(), False),
        (goals.state("active", is_requested=False), node(last_error="error"), NodeFailed),
        (goals.state("deploy failed"), with_error("deploy failed", "deploy", "FAILED"), True),
        (goals.state("manageable"), with_error("manageable", "clean", "FAILED"), True),
        (goals.state("available"), with_error("available", "stage", "FAILED"), NodeFailed),
        (goals.state("available"), with_error("available", "stage", "DONE"), True),
        (goals.staged, node("cleaning", "available"), False),
        (goals.staged, node(last_error="error"), NodeFailed),
        (goals.power(POWER_STATE_ON), node(power_state=POWER_STATE_ON, target_power_state=POWER_STATE_ON), False),
        (goals.power(POWER_STATE_ON), node(power_state=POWER_STATE_ON, fault="power failure"), NodeFailed),
        (goals.settings_applied, node(management={"is_changing": True}), False),
        (goals.settings_applied, node(management={"last_error": "error"}), NodeFailed),
        (goals.settings_applied, node(), True),
    ],
)
def test_goals_evaluate_the_status(goal, given, expected):
    if expected is NodeFailed:
        with pytest.raises(NodeFailed):
            goal(given)
    else:
        assert goal(given) is expected


def test_state_accepts_the_states_of_the_event_schema():
    schema = json.loads((REPOSITORY / "docs/schemas/events-v1.json").read_text())
    states = [it["const"] for it in schema["$defs"]["ProvisionState"]["oneOf"] if "const" in it]
    assert sorted(goals._STATES) == sorted(states)


@pytest.fixture
def client(connect, member):
    return connect([member.on("GetNode", DEPLOYING).url])


def test_wait_watches_the_id_without_polling(client, member):
    member.on("WatchNodes", WatchNodesResponse(), WatchNodesResponse(nodes=[ACTIVE]), hang)
    assert client.wait_for_state("one", "active", SECONDS) == ACTIVE
    assert [it.node for calls in member.requests.values() for it in calls] == ["one", ID]


def test_wait_rejects_an_unknown_state(client):
    with pytest.raises(ValueError, match="'Active'.* active,"):
        client.wait_for_state("one", "Active", 0)


def test_wait_ignores_an_older_version(client, member):
    member.on("WatchNodes", *(WatchNodesResponse(nodes=[it]) for it in (node("active"), ACTIVE)), hang)
    assert client.wait_for_state("one", "active", SECONDS) == ACTIVE


def test_wait_fails_when_the_node_is_deleted(client, member):
    member.on("WatchNodes", WatchNodesResponse(removed_node_ids=[ID]), hang)
    member.on("GetNode", fail("NOT_FOUND", "NODE_NOT_FOUND"))
    with pytest.raises(Refused):
        client.wait_for_state("one", "active", SECONDS)


def test_wait_raises_the_refusal_of_its_watch(client, member):
    member.on("WatchNodes", WatchNodesResponse(), fail("PERMISSION_DENIED"))
    with pytest.raises(Refused):
        client.wait_for_state("one", "active", SECONDS)


def test_wait_times_out(client, member):
    member.on("WatchNodes", WatchNodesResponse(), hang)
    with pytest.raises(TimeoutError, match="`deploying`"):
        client.wait_for_state("one", "active", 0.1)
    assert client.wait_for_state("one", "deploying", 0) == DEPLOYING
