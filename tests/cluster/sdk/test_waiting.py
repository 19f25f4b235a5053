"""Goals, and waiting for them."""

import json
import unittest
import uuid

from tests.testbed.cluster import REPOSITORY

from bessemer import NodeFailed, Refused, goals
from bessemer.v1.node_pb2 import POWER_STATE_ON, Node
from bessemer.v1.node_watch_pb2 import WatchNodesResponse

from .clients import SECONDS, ClientCase
from .mock_member import MockMember, fail, hang

ID = str(uuid.uuid4())


def node(state="available", target="", version=1, **status):
    status |= {"provision_state": state, "target_provision_state": target}
    return Node(metadata={"id": ID}, version=version, status=status)


def with_error(state, kind, step_state):
    return node(state, last_error="error", plan={"kind": kind, "steps": [{"state": f"STEP_STATE_{step_state}"}]})


DEPLOYING, ACTIVE = node("deploying", "active", 2), node("active", version=3)


class Goals(unittest.TestCase):
    def test_goals_evaluate_the_status(self):
        on = goals.power(POWER_STATE_ON)
        cases = [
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
            (on, node(power_state=POWER_STATE_ON, target_power_state=POWER_STATE_ON), False),
            (on, node(power_state=POWER_STATE_ON, fault="power failure"), NodeFailed),
            (goals.settings_applied, node(management={"is_changing": True}), False),
            (goals.settings_applied, node(management={"last_error": "error"}), NodeFailed),
            (goals.settings_applied, node(), True),
        ]
        for index, (goal, given, expected) in enumerate(cases):
            with self.subTest(index):
                if expected is NodeFailed:
                    self.assertRaises(NodeFailed, goal, given)
                else:
                    self.assertIs(goal(given), expected)

    def test_state_accepts_the_states_of_the_event_schema(self):
        schema = json.loads((REPOSITORY / "docs/schemas/events-v1.json").read_text())
        states = [it["const"] for it in schema["$defs"]["ProvisionState"]["oneOf"] if "const" in it]
        self.assertCountEqual(goals._STATES, states)


class Waiting(ClientCase):
    def setUp(self):
        self.member = MockMember(self).on("GetNode", DEPLOYING)
        self.client = self.connect([self.member.url])

    def test_wait_watches_the_id_without_polling(self):
        self.member.on("WatchNodes", WatchNodesResponse(), WatchNodesResponse(nodes=[ACTIVE]), hang)
        self.assertEqual(self.client.wait_for_state("one", "active", SECONDS), ACTIVE)
        self.assertEqual([it.node for calls in self.member.requests.values() for it in calls], ["one", ID])

    def test_wait_rejects_an_unknown_state(self):
        self.assertRaisesRegex(ValueError, "'Active'.* active,", self.client.wait_for_state, "one", "Active", 0)

    def test_wait_ignores_an_older_version(self):
        self.member.on("WatchNodes", *(WatchNodesResponse(nodes=[it]) for it in (node("active"), ACTIVE)), hang)
        self.assertEqual(self.client.wait_for_state("one", "active", SECONDS), ACTIVE)

    def test_wait_fails_when_the_node_is_deleted(self):
        self.member.on("WatchNodes", WatchNodesResponse(removed_node_ids=[ID]), hang)
        self.member.on("GetNode", fail("NOT_FOUND", "NODE_NOT_FOUND"))
        self.assertRaises(Refused, self.client.wait_for_state, "one", "active", SECONDS)

    def test_wait_raises_the_refusal_of_its_watch(self):
        self.member.on("WatchNodes", WatchNodesResponse(), fail("PERMISSION_DENIED"))
        self.assertRaises(Refused, self.client.wait_for_state, "one", "active", SECONDS)

    def test_wait_times_out(self):
        self.member.on("WatchNodes", WatchNodesResponse(), hang)
        self.assertRaisesRegex(TimeoutError, "`deploying`", self.client.wait_for_state, "one", "active", 0.1)
        self.assertEqual(self.client.wait_for_state("one", "deploying", 0), DEPLOYING)


class AsyncWaiting(Waiting):
    is_async = True
