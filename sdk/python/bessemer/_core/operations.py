"""Judges a wait by the result of the operation that its request started."""

from collections.abc import Callable
from typing import TypeVar

from ..errors import NodeFailed
from ..v1.node_pb2 import Node, NodeStatus
from ..v1.operation_pb2 import Operation

AnyGoal = TypeVar("AnyGoal", bound=Callable[[Node], bool])

_ATTRIBUTE = "_follows"


def is_setting(operation: Operation) -> bool:
    return operation.category == "setting"


def is_provisioning(operation: Operation) -> bool:
    return operation.category == "provision"


def follows(test: Callable[[Operation], bool]) -> Callable[[AnyGoal], AnyGoal]:
    """Marks a goal as being about the result of the operations that pass `test`."""

    def mark(goal: AnyGoal) -> AnyGoal:
        setattr(goal, _ATTRIBUTE, test)
        return goal

    return mark


def followed(goal: Callable[[Node], bool], response: Node) -> str:
    """Returns the id of the response's operation if the goal is about it, or else an empty text."""
    test = getattr(goal, _ATTRIBUTE, None)
    operation = response.status.operation
    return operation.id if operation.id and test and test(operation) else ""


def is_reached(goal: Callable[[Node], bool], node: Node) -> bool:
    """Evaluates a goal. Once the node's operation has ended, its result decides."""
    operation = node.status.operation
    if operation.state in ("", "running"):
        return goal(node)
    end = operation.provision_state
    if operation.state != "succeeded":
        # A caller may wait for the failure itself.
        is_failure = end.endswith(" failed") or end in ("error", "enroll")
        is_as_left = operation.state != "superseded" and node.status.provision_state == end
        if is_provisioning(operation) and is_failure and is_as_left and goal(node):
            return True
        raise NodeFailed(node, operation.message)
    if not is_provisioning(operation):
        return True
    if operation.deployment_id and operation.deployment_id != node.status.deployment.id:
        raise NodeFailed(node, f"operation {operation.id} succeeded, but its deployment has been replaced since")
    try:
        return goal(Node(status=NodeStatus(provision_state=end)))
    except NodeFailed:
        raise NodeFailed(node, f"operation {operation.id} ended in `{end}`") from None
