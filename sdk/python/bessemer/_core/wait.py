"""Waits until a node reaches a goal, or an operation ends."""

from functools import partial

from .. import goals
from ..errors import OperationFailed, TimedOut, Unreachable
from ..options import CallOptions
from ..v1.async_stubs import AsyncNodeServiceStub, AsyncNodeWatchServiceStub, AsyncOperationServiceStub
from ..v1.node_pb2 import GetNodeRequest, Node
from ..v1.node_watch_pb2 import WatchNodesRequest
from ..v1.operation_pb2 import GetOperationRequest, Operation
from . import operations
from .caller import Caller

# The pause after an outage.
RETRY_SECONDS = 0.5


async def for_operation(caller: Caller, operation_id: str) -> Operation:
    stub = AsyncOperationServiceStub(caller)
    request = GetOperationRequest(operation=operation_id)
    operation = await stub.GetOperation(request)
    while operation.state == "running":
        try:
            operation = await stub.WaitOperation(request)
        except Unreachable as error:
            if not caller.remaining_seconds():
                raise TimeoutError(f"operation {operation_id} has not ended in time") from error
            # The operation outlasts an outage of the members, and so does its wait.
            await caller.members.transport.sleep(min(RETRY_SECONDS, caller.remaining_seconds()))
    if operation.state != "succeeded":
        raise OperationFailed(operation)
    return operation


async def for_state(caller: Caller, node: str | Node, state: str, limit_seconds: float, options: CallOptions) -> Node:
    goal = goals.state(state, is_requested=isinstance(node, Node))
    return await for_goal(caller, node, goal, limit_seconds, options, f"`{state}`")


async def for_goal(
    caller: Caller,
    node: str | Node,
    goal: goals.Goal,
    limit_seconds: float,
    options: CallOptions,
    description: str = "the goal",
) -> Node:
    caller = caller.for_operation(options)
    if (timeout := options.get("timeout")) is not None:
        limit_seconds = timeout
    limited = caller.within(limit_seconds)
    # The node is read once even if `limit_seconds` is 0.
    reference, operation = (node, "") if isinstance(node, str) else (node.metadata.id, operations.followed(goal, node))
    wait = _Wait(limited, await _get(caller, reference, operation), goal)
    try:
        await wait.run()
    except TimedOut as error:
        if limited.remaining_seconds():
            raise
        label, state = wait.node.metadata.name or wait.node.metadata.id, wait.node.status.provision_state
        raise TimeoutError(f"{label} is `{state}` and has not reached {description} in {limit_seconds} s") from error
    return wait.node


class _Wait:
    def __init__(self, caller: Caller, node: Node, goal: goals.Goal) -> None:
        self.node = node
        self._id = node.metadata.id
        self._caller = caller
        self._goal = partial(operations.is_reached, goal)
        self._operation = node.status.operation.id

    async def run(self) -> None:
        if not self._goal(self.node):
            await self._watch()

    def _is_current(self, node: Node) -> bool:
        has_ended = self._operation and self._operation not in node.status.running_operations
        return node.version >= self.node.version and not has_ended

    async def _watch(self) -> None:
        async with await AsyncNodeWatchServiceStub(self._caller).WatchNodes(WatchNodesRequest(node=self._id)) as stream:
            async for update in stream:
                if update.nodes and self._is_current(update.nodes[0]):
                    self.node = update.nodes[0]
                elif update.nodes or update.removed_node_ids or update.reset:
                    # The node is gone or older than it was, or its operation has ended.
                    self.node = await _get(self._caller, self._id, self._operation)
                else:
                    continue
                if self._goal(self.node):
                    return


async def _get(caller: Caller, node: str, operation: str) -> Node:
    if operation:
        return await AsyncNodeServiceStub(caller).GetNodeOfOperation(GetOperationRequest(operation=operation))
    return await AsyncNodeServiceStub(caller).GetNode(GetNodeRequest(node=node))
