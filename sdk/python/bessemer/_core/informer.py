"""Keeps a `NodeStore` current."""

import logging
from collections.abc import Callable
from typing import TypeAlias

from typing_extensions import Self

from ..errors import ClientClosed, Refused, Unreachable
from ..v1.node_pb2 import Node, NodeFilter
from ..v1.node_watch_pb2 import WatchNodesRequest, WatchNodesResponse
from . import resume
from .caller import Caller
from .store import NodeStore
from .streaming import ResumingStream, open_stream
from .transport import Method

ChangeHandler: TypeAlias = Callable[[Node | None, Node | None], None]

# The pause after an outage.
RETRY_SECONDS = 2.0

_WATCH_NODES = Method("/bessemer.v1.NodeWatchService/WatchNodes", WatchNodesRequest, WatchNodesResponse)
_log = logging.getLogger("bessemer")


class Informer:
    def __init__(self, caller: Caller, filter: NodeFilter | None, on_change: ChangeHandler | None) -> None:
        self.store = NodeStore()
        self.is_stale = False
        self._caller = caller
        self._on_change = on_change
        self._request = WatchNodesRequest(filter=filter)
        self._stream: ResumingStream[WatchNodesRequest, WatchNodesResponse] | None = None
        self._error: Exception | None = None

    @property
    def revision(self) -> int:
        return self._request.after_revision

    def check(self) -> None:
        """Raises the error that stopped the updates, if any."""
        self._caller.members.check_open()
        if self._error:
            raise self._error

    async def load(self) -> Self:
        await self._update()
        return self

    async def follow(self, notify: Callable[[], None]) -> None:
        """Applies updates until closed or rejected. Notifies after changes, and at the end."""
        while not self._error:
            try:
                if self._stream is None:
                    await self._caller.members.transport.sleep(RETRY_SECONDS)
                if await self._update():
                    notify()
            except Exception as error:
                if isinstance(error, Unreachable) or (isinstance(error, Refused) and error.reason == "RATE_LIMITED"):
                    self.is_stale = True
                    _log.warning("the node cache is stale, retrying: %s", error)
                else:
                    self._error = self._error or error
        self._disconnect()
        notify()

    def close(self) -> None:
        self._error = ClientClosed("the node cache is closed")
        self._disconnect()

    async def _update(self) -> bool:
        """Applies the next update, and returns whether it changed a node."""
        self.check()
        try:
            parts = await self._receive()
        except BaseException:
            self._disconnect()
            raise
        self.check()
        changes = self.store.apply(parts)
        resume.advance(self._request, parts[-1])
        self.is_stale = False
        for old, new in changes:
            try:
                if self._on_change and not self._error:
                    self._on_change(old, new)
            except Exception:
                _log.exception("the node cache's on_change handler failed")
        return bool(changes)

    async def _receive(self) -> list[WatchNodesResponse]:
        self._stream = stream = self._stream or await open_stream(self._caller, _WATCH_NODES, self._request, {})
        parts: list[WatchNodesResponse] = []
        connections = stream.connections
        while part := await stream.next():
            if stream.connections != connections:
                # After a failover, an interrupted update starts again.
                parts, connections = [], stream.connections
            parts.append(part)
            if not part.more:
                break
        return parts

    def _disconnect(self) -> None:
        stream, self._stream = self._stream, None
        if stream:
            stream.close()
