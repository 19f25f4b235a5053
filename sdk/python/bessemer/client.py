"""The blocking client."""

from collections.abc import Callable, Iterator, Sequence
from os import PathLike
from pathlib import Path

import grpc
from typing_extensions import Self, Unpack

from ._core import environment, events, history, members, upload, wait
from ._core.blocking import BlockingTransport, run
from ._core.caller import Caller
from ._core.informer import ChangeHandler, Informer
from .cache import NodeCache
from .chain import Checkpoint, Verified
from .errors import NodeFailed
from .goals import Goal
from .options import CallOptions, EnvironmentOptions, Metadata
from .streams import Stream
from .v1.event_pb2 import Event
from .v1.node_pb2 import ImageSpec, Node, NodeFilter
from .v1.operation_pb2 import Operation
from .v1.stubs import (
    AllocationServiceStub,
    ChassisServiceStub,
    ClusterServiceStub,
    ConductorServiceStub,
    EventServiceStub,
    ImageServiceStub,
    ImageUploadServiceStub,
    InspectionRuleServiceStub,
    NodeServiceStub,
    PortgroupServiceStub,
    PortServiceStub,
    RolloutServiceStub,
    Services,
    TemplateServiceStub,
    VolumeServiceStub,
)

__all__ = ["Client", "NodeFailed"]


class Client(Services):
    """A thread-safe client of the members at `urls`, such as `http://10.0.0.1:6385`.

    After a transient error, a call is retried at the next member with the same command id. No
    attempt starts after `limit_seconds`. `timeout` replaces that with a strict limit for each call
    and for opening each stream. Calls raise `Refused` and `Unreachable`.

    `https` URLs use `credentials` from `grpc.ssl_channel_credentials`. `token` is a bearer token.
    For `metadata` and `actor`, see `CallOptions`.
    """

    # The generated base class sets these, and one for every other service. They are declared for
    # the compatibility tests, which read this file without generating code.
    allocations: AllocationServiceStub
    chassis: ChassisServiceStub
    cluster: ClusterServiceStub
    conductors: ConductorServiceStub
    events: EventServiceStub
    image_uploads: ImageUploadServiceStub
    images: ImageServiceStub
    inspection_rules: InspectionRuleServiceStub
    nodes: NodeServiceStub
    portgroups: PortgroupServiceStub
    ports: PortServiceStub
    rollouts: RolloutServiceStub
    templates: TemplateServiceStub
    volumes: VolumeServiceStub

    def __init__(
        self,
        urls: Sequence[str],
        *,
        credentials: grpc.ChannelCredentials | None = None,
        token: str | None = None,
        limit_seconds: float = 30,
        timeout: float | None = None,
        metadata: Metadata | None = None,
        actor: str | None = None,
    ):
        cluster = members.Members(urls, BlockingTransport(credentials), limit_seconds)
        self._caller = Caller(cluster).with_token(token).with_options(timeout=timeout, metadata=metadata, actor=actor)
        super().__init__(self._caller)
        self.ca_file: Path | None = None

    @classmethod
    def from_environment(cls, context: str | None = None, **overrides: Unpack[EnvironmentOptions]) -> Self:
        """Returns a client of the site that the `bessemer` command would use, with the same credentials.

        The first of these selects the site: `context`, `urls`, BESSEMER_API, BESSEMER_CONTEXT, the
        current context, a local `bessemer dev`. Arguments override variables such as
        BESSEMER_TOKEN_FILE, which override the context. Files are read once, and the client's
        `ca_file` is the CA certificate that was chosen. Raises `ConfigurationError`.
        """
        resolved = environment.resolve(context, overrides)
        client = cls(**resolved.arguments)
        client.ca_file = resolved.ca_file
        return client

    def watch(
        self,
        after_revision: int | None = None,
        *,
        node: str = "",
        types: Sequence[str] = (),
        **options: Unpack[CallOptions],
    ) -> Iterator[Event]:
        """Returns the events after a revision, each once and in order, across member failures.

        0 replays the retained history. `None` starts at this call, even if iteration starts later.
        `node` (a UUID or name) and `types` filter the events.
        """
        return Stream(run(events.watch(self._caller, after_revision, node, types, options)))

    def verify_history(self, after: Checkpoint | None = None, **options: Unpack[CallOptions]) -> Verified:
        """Verifies the hash chain from a checkpoint to the cluster's current revision.

        Without `after`, it starts at the first retained event. Raises `HistoryBroken`,
        `HistoryIncomplete`, or `CannotVerify` if the caller may not read the complete records.
        """
        return run(history.verify(self._caller.for_operation(options), after))

    def history_tip(self, **options: Unpack[CallOptions]) -> Checkpoint:
        """Returns the newest event's hash and revision, unverified, for `ChainVerifier.finish`."""
        return run(history.read_tip(self._caller.for_operation(options)))

    def wait_for_operation(self, operation_id: str, **options: Unpack[CallOptions]) -> Operation:
        """Waits for the operation with this id, which is its order's command id, and returns it.

        Raises `OperationFailed` unless it succeeds, and `TimeoutError` after `timeout` if that is
        given. The operation then continues; `operations.CancelOperation` stops it.
        """
        return run(wait.for_operation(self._caller.for_operation(options), operation_id))

    def wait_for_state(
        self, node: str | Node, state: str, limit_seconds: float = 3600, **options: Unpack[CallOptions]
    ) -> Node:
        """Watches a node until it is in a provision state, such as `active`.

        `node` is a UUID, a name, or the response to the request that started the operation.
        Raises `NodeFailed` if the operation fails or, given a response, is superseded or ends in any
        other state. Later orders do not change the result of a response's operation.
        Raises `TimeoutError` after `limit_seconds`, or after `timeout` if that is given.
        """
        return run(wait.for_state(self._caller, node, state, limit_seconds, options))

    def wait_for(
        self, node: str | Node, goal: Goal, limit_seconds: float = 3600, **options: Unpack[CallOptions]
    ) -> Node:
        """Like `wait_for_state`, for a goal from `bessemer.goals` or any predicate on a node."""
        return run(wait.for_goal(self._caller, node, goal, limit_seconds, options))

    def node_cache(
        self,
        filter: NodeFilter | None = None,
        *,
        on_change: ChangeHandler | None = None,
        **options: Unpack[CallOptions],
    ) -> NodeCache:
        """Loads the matching nodes, and keeps them current until the cache is closed.

        `on_change(old, new)` is called for each initial node and after each change, never
        concurrently. `old` is `None` for an added node, and `new` for a removed one.
        """
        return NodeCache(run(Informer(self._caller.with_options(**options), filter, on_change).load()))

    def upload_if_needed(
        self,
        path: str | PathLike[str],
        image: ImageSpec | None = None,
        *,
        on_progress: Callable[[int, int], object] | None = None,
        **options: Unpack[CallOptions],
    ) -> ImageSpec:
        """Makes a local file available to the image caches, and returns the image to deploy.

        Sends nothing if the caches can read the file or already have its content. `image` can
        declare a checksum, format and type. `on_progress` receives the sent and the total bytes.
        """
        return run(upload.upload_if_needed(self._caller.for_operation(options), path, image, on_progress))

    def close(self) -> None:
        """Closes the connections. Open streams and caches then raise `ClientClosed`."""
        run(self._caller.members.close())

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
