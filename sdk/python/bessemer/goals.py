"""Goals for `wait_for`. Each evaluates a node that was read after a request was accepted."""

from collections.abc import Callable
from typing import TypeAlias

from ._core import operations as _operations
from .errors import NodeFailed
from .v1.node_pb2 import POWER_STATE_OFF, STEP_STATE_DONE, STEP_STATE_FAILED, Node, PowerState

Goal: TypeAlias = Callable[[Node], bool]
"""Returns whether the node has reached the goal. Raises `NodeFailed` if it no longer can."""

_POWER_FAULTS = ("power failure", "rescue abort failure")
_STABLE_STATES = ("enroll", "manageable", "available", "active", "rescue")
_STATES = (
    *_STABLE_STATES,
    *("verifying", "adopting", "adopt failed", "deleting", "error"),
    *("inspecting", "inspect wait", "inspect failed"),
    *("cleaning", "clean wait", "clean hold", "clean failed"),
    *("deploying", "wait call-back", "deploy hold", "deploy failed"),
    *("rescuing", "rescue wait", "rescue failed", "unrescuing", "unrescue failed"),
    *("servicing", "service wait", "service hold", "service failed"),
)


def state(name: str, *, is_requested: bool = True) -> Goal:
    """The node is in this provision state. An unknown name raises `ValueError`.

    With `is_requested=False`, the request may be yet to come, so a node that is idle in another
    state has failed only if it has an error.
    """
    if name not in _STATES:
        raise ValueError(f"{name!r} is not a provision state; expected one of: {', '.join(sorted(_STATES))}")

    @_operations.follows(_operations.is_provisioning)
    def goal(node: Node) -> bool:
        status = node.status
        current = status.provision_state
        if current == name:
            if not idle(node):
                return name not in _STABLE_STATES
            if name == "available" and _has_failed_staging(node):
                raise NodeFailed(node)
            return True
        if current == "error" or current.endswith(" failed") or (idle(node) and (is_requested or status.last_error)):
            raise NodeFailed(node, status.last_error or f"expected `{name}`")
        return False

    return goal


def idle(node: Node) -> bool:
    """No provisioning operation is running, whatever the result. Use it after `AbortNode`."""
    return not node.status.target_provision_state


@_operations.follows(_operations.is_provisioning)
def staged(node: Node) -> bool:
    """`StageImage` has ended without an error."""
    if idle(node) and node.status.last_error:
        raise NodeFailed(node)
    return idle(node)


def power(expected: PowerState) -> Goal:
    """`SetNodePower` has succeeded, and left the machine in this state."""

    is_off = expected == POWER_STATE_OFF

    @_operations.follows(lambda it: it.category == ("power_off" if is_off else "power_on"))
    def goal(node: Node) -> bool:
        status = node.status
        if status.target_power_state:
            return False
        # A failed reboot leaves the power on, as requested: only the fault shows the failure.
        if status.power_state != expected or status.fault in _POWER_FAULTS:
            raise NodeFailed(node, status.last_error or f"power is {PowerState.Name(status.power_state)}")
        return True

    return goal


@_operations.follows(_operations.is_setting)
def settings_applied(node: Node) -> bool:
    """The BMC has applied the requested indicator, virtual media, boot mode or Secure Boot."""
    management = node.status.management
    if not management.is_changing and management.last_error:
        raise NodeFailed(node, management.last_error)
    return not management.is_changing


def _has_failed_staging(node: Node) -> bool:
    """Staging ends in `available` whatever its result."""
    status = node.status
    if status.plan.kind != "stage" or not status.last_error:
        return False
    for step in status.plan.steps:
        if step.state == STEP_STATE_FAILED:
            # The plan and its error outlast later transitions that need no plan.
            return step.finished_at.ToNanoseconds() >= status.provision_state_since.ToNanoseconds()
    # Either staging was aborted, or the error is from a later power change.
    return any(step.state != STEP_STATE_DONE for step in status.plan.steps)
