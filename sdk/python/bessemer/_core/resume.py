"""The rules by which each streaming RPC continues after a failure."""

import uuid

from google.protobuf.message import Message

from ..v1.event_pb2 import EventFilter, WatchRequest, WatchResponse
from ..v1.image_pb2 import PrepareImageRequest, VerifyImageRequest
from ..v1.node_pb2 import GetNodeRequest, Node
from ..v1.node_watch_pb2 import WatchNodesRequest, WatchNodesResponse
from ..v1.operation_pb2 import OperationFilter, WatchOperationsRequest, WatchOperationsResponse
from .caller import Caller
from .transport import Method

# The generated stubs import this module, so it cannot use them.
_GET_NODE = Method("/bessemer.v1.NodeService/GetNode", GetNodeRequest, Node)


def is_watch(request: Message) -> bool:
    """A watch responds at once, and has no end."""
    return isinstance(request, WatchRequest | WatchNodesRequest | WatchOperationsRequest)


def can_reopen(request: Message) -> bool:
    """Any other stream, such as a backup, would repeat or lose data after its first response."""
    return is_watch(request) or isinstance(request, PrepareImageRequest | VerifyImageRequest)


def advance(request: Message, response: Message) -> None:
    """Changes the request so that it asks for what follows the response."""
    if isinstance(request, WatchRequest) and isinstance(response, WatchResponse):
        request.after_revision = response.revision
    elif isinstance(request, WatchNodesRequest | WatchOperationsRequest) and isinstance(
        response, WatchNodesResponse | WatchOperationsResponse
    ):
        request.after_revision, request.history_id = response.revision, response.history_id


async def pin_node(caller: Caller, request: Message) -> None:
    """Replaces a node's name with its UUID: at a reconnection, another node may have the name."""
    selector = request.filter if isinstance(request, WatchRequest | WatchOperationsRequest) else request
    if not isinstance(selector, EventFilter | OperationFilter | WatchNodesRequest):
        return
    if selector.node and not is_uuid(selector.node):
        selector.node = (await caller.call(_GET_NODE, GetNodeRequest(node=selector.node))).metadata.id


def is_uuid(text: str) -> bool:
    try:
        uuid.UUID(text)
    except ValueError:
        return False
    return True
