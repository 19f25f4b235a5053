"""Detects filters that an older member has ignored, because it does not know their fields."""

from google.protobuf.message import Message
from grpc import StatusCode

from ..errors import Refused
from ..v1.allocation_pb2 import ListAllocationsRequest, ListAllocationsResponse
from ..v1.node_pb2 import ListNodesRequest, ListNodesResponse
from ..v1.node_watch_pb2 import WatchNodesRequest, WatchNodesResponse
from ..v1.operation_pb2 import WatchOperationsRequest, WatchOperationsResponse


def check_applied(request: Message, response: Message) -> None:
    """Every response needs this check: after a failover, it may come from another version."""
    match request, response:
        case (ListNodesRequest() | WatchNodesRequest() as query, ListNodesResponse() | WatchNodesResponse() as nodes):
            if query.filter.selector and not nodes.selector_applied:
                raise _ignored("filter.selector")
        case (ListAllocationsRequest(group=group), ListAllocationsResponse(allocations=allocations)):
            if group and any(not it.status.HasField("group") for it in allocations):
                raise _ignored("group")
        case (WatchOperationsRequest(report_removed=True), WatchOperationsResponse(reports_removed=False)):
            raise _ignored("report_removed", "0.4.0")


def _ignored(field: str, since: str = "0.3.0") -> Refused:
    # Not UNIMPLEMENTED, at which the node cache would fall back to polling.
    message = f"the member ignored `{field}`; upgrade all members to {since} or newer"
    return Refused(StatusCode.FAILED_PRECONDITION, message, "FILTER_IGNORED", {"field": field})
