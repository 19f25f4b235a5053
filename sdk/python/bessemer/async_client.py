"""The asyncio client."""

from collections.abc import Callable, Sequence
from os import PathLike
from pathlib import Path

import grpc
from typing_extensions import Self, Unpack

from ._core import environment, events, history, upload, wait
from ._core.aio import AsyncioTransport
from ._core.caller import Caller
from ._core.informer import ChangeHandler, Informer
from ._core.members import Members
from .cache import AsyncNodeCache
from .chain import Checkpoint, Verified
from .goals import Goal
from .options import CallOptions, EnvironmentOptions, Metadata
from .streams import AsyncStream
from .v1.async_stubs import AsyncServices
from .v1.event_pb2 import Event
from .v1.node_pb2 import ImageSpec, Node, NodeFilter
from .v1.operation_pb2 import Operation


class AsyncClient(AsyncServices):
    """`Client` for asyncio, with the same arguments and behaviour. Use it from one event loop."""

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
        members = Members(urls, AsyncioTransport(credentials), limit_seconds)
        self._caller = Caller(members).with_token(token).with_options(timeout=timeout, metadata=metadata, actor=actor)
        super().__init__(self._caller)
        self.ca_file: Path | None = None

    @classmethod
    def from_environment(cls, context: str | None = None, **overrides: Unpack[EnvironmentOptions]) -> Self:
        """Returns a client of the site that the `bessemer` command would use. This is not a coroutine."""
        resolved = environment.resolve(context, overrides)
        client = cls(**resolved.arguments)
        client.ca_file = resolved.ca_file
        return client

    async def watch(
        self,
        after_revision: int | None = None,
        *,
        node: str = "",
        types: Sequence[str] = (),
        **options: Unpack[CallOptions],
    ) -> AsyncStream[Event]:
        """Returns the events after a revision, each once and in order, across member failures."""
        return AsyncStream(await events.watch(self._caller, after_revision, node, types, options))

    async def verify_history(self, after: Checkpoint | None = None, **options: Unpack[CallOptions]) -> Verified:
        """Verifies the hash chain from a checkpoint to the cluster's current revision."""
        return await history.verify(self._caller.for_operation(options), after)

    async def history_tip(self, **options: Unpack[CallOptions]) -> Checkpoint:
        """Returns the newest event's hash and revision, unverified, for `ChainVerifier.finish`."""
        return await history.read_tip(self._caller.for_operation(options))

    async def wait_for_operation(self, operation_id: str, **options: Unpack[CallOptions]) -> Operation:
        """Waits for the operation with this id. Raises `OperationFailed` unless it succeeds."""
        return await wait.for_operation(self._caller.for_operation(options), operation_id)

    async def wait_for_state(
        self, node: str | Node, state: str, limit_seconds: float = 3600, **options: Unpack[CallOptions]
    ) -> Node:
        """Watches a node until it is in a provision state, such as `active`."""
        return await wait.for_state(self._caller, node, state, limit_seconds, options)

    async def wait_for(
        self, node: str | Node, goal: Goal, limit_seconds: float = 3600, **options: Unpack[CallOptions]
    ) -> Node:
        """Like `wait_for_state`, for a goal from `bessemer.goals` or any predicate on a node."""
        return await wait.for_goal(self._caller, node, goal, limit_seconds, options)

    async def node_cache(
        self,
        filter: NodeFilter | None = None,
        *,
        on_change: ChangeHandler | None = None,
        **options: Unpack[CallOptions],
    ) -> AsyncNodeCache:
        """Loads the matching nodes, and keeps them current until the cache is closed."""
        return AsyncNodeCache(await Informer(self._caller.with_options(**options), filter, on_change).load())

    async def upload_if_needed(
        self,
        path: str | PathLike[str],
        image: ImageSpec | None = None,
        *,
        on_progress: Callable[[int, int], object] | None = None,
        **options: Unpack[CallOptions],
    ) -> ImageSpec:
        """Makes a local file available to the image caches, and returns the image to deploy."""
        return await upload.upload_if_needed(self._caller.for_operation(options), path, image, on_progress)

    async def close(self) -> None:
        """Closes the connections. Open streams and caches then raise `ClientClosed`."""
        await self._caller.members.close()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()
