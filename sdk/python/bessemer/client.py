"""The client: one stub for each service, over members of which any will do."""

from __future__ import annotations

import time
import uuid
from collections.abc import Iterator, Sequence

import grpc

from .members import Members
from .v1.allocation_pb2_grpc import AllocationServiceStub
from .v1.chassis_pb2_grpc import ChassisServiceStub
from .v1.cluster_pb2_grpc import ClusterServiceStub
from .v1.conductor_pb2_grpc import ConductorServiceStub
from .v1.event_pb2 import Event, EventFilter, WatchRequest
from .v1.event_pb2_grpc import EventServiceStub
from .v1.image_pb2_grpc import ImageServiceStub, ImageUploadServiceStub
from .v1.inspection_rule_pb2_grpc import InspectionRuleServiceStub
from .v1.node_pb2 import GetNodeRequest, Node
from .v1.node_pb2_grpc import NodeServiceStub
from .v1.port_pb2_grpc import PortServiceStub
from .v1.portgroup_pb2_grpc import PortgroupServiceStub
from .v1.rollout_pb2_grpc import RolloutServiceStub
from .v1.template_pb2_grpc import TemplateServiceStub
from .v1.volume_pb2_grpc import VolumeServiceStub

LOOK_INTERVAL_SECONDS = 0.5


class NodeFailed(Exception):
    """What was asked of a node came to nothing. `node` is as it was then; `node.status.last_error` says why."""

    def __init__(self, node: Node):
        status = node.status
        super().__init__(f"{node.metadata.name or node.metadata.id} is `{status.provision_state}`: {status.last_error}")
        self.node = node


class Client:
    """A client of the members at `urls`, such as `http://10.0.0.1:6385`; each of them takes every call.

    A call is repeated, with the same command id, until a member answers or `limit_seconds` have passed: the loss of a member is
    a delay and not an error. Calls raise `Refused` and `Unreachable`.

    With `https` URLs, `credentials` are those of `grpc.ssl_channel_credentials`; or a `token` says who calls.
    """

    def __init__(
        self,
        urls: Sequence[str],
        *,
        credentials: grpc.ChannelCredentials | None = None,
        token: str | None = None,
        limit_seconds: float = 30,
    ):
        self._members = members = Members(urls, credentials, token, limit_seconds)
        self.allocations = AllocationServiceStub(members)
        self.chassis = ChassisServiceStub(members)
        self.cluster = ClusterServiceStub(members)
        self.conductors = ConductorServiceStub(members)
        self.events = EventServiceStub(members)
        self.image_uploads = ImageUploadServiceStub(members)
        self.images = ImageServiceStub(members)
        self.inspection_rules = InspectionRuleServiceStub(members)
        self.nodes = NodeServiceStub(members)
        self.portgroups = PortgroupServiceStub(members)
        self.ports = PortServiceStub(members)
        self.rollouts = RolloutServiceStub(members)
        self.templates = TemplateServiceStub(members)
        self.volumes = VolumeServiceStub(members)

    def watch(
        self, after_revision: int | None = None, *, node: str = "", types: Sequence[str] = ()
    ) -> Iterator[Event]:
        """Events after a revision, for ever: none is left out and none comes twice, whichever members are lost meanwhile.

        0 begins with all of history, `None` with what happens next. `node` and `types` leave out what is of no interest.
        """
        if node and not is_uuid(node):
            # The stream is opened again now and then, and by then another node may have the name.
            node = self.nodes.GetNode(GetNodeRequest(node=node)).metadata.id
        request = WatchRequest(after_revision=after_revision, filter=EventFilter(node=node, types=types))
        for response in self._members.follow(lambda: self.events.Watch(request)):
            request.after_revision = response.revision
            yield from response.events

    def wait_for_state(self, node: str, state: str, limit_seconds: float = 3600) -> Node:
        """Waits until a node, by UUID or name, has come to the provision state that was asked for, such as `active`.

        Raises `NodeFailed` when it has come to rest elsewhere with an error, and `TimeoutError`.
        """
        until = time.monotonic() + limit_seconds
        while True:
            found = self.nodes.GetNode(GetNodeRequest(node=node))
            status = found.status
            now = status.provision_state
            if now == state:
                return found
            # An error of before is gone once the next work was accepted.
            gave_up = not status.target_provision_state and status.last_error
            if gave_up or now == "error" or now.endswith(" failed"):
                raise NodeFailed(found)
            if time.monotonic() > until:
                raise TimeoutError(f"{node} is `{now}` and not `{state}` after {limit_seconds} s")
            time.sleep(LOOK_INTERVAL_SECONDS)

    def close(self) -> None:
        """Ends its connections."""
        self._members.close()


def is_uuid(text: str) -> bool:
    try:
        uuid.UUID(text)
    except ValueError:
        return False
    return True
