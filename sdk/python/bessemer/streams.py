"""The iterators that streaming and paging methods return."""

import concurrent.futures
import math
from collections.abc import Callable, Coroutine
from typing import Generic, TypeVar

import grpc
from typing_extensions import Self

from ._core.blocking import run
from ._core.call_state import CallState
from ._core.rpc_errors import CallMethods, StreamError, convert
from ._core.source import Source
from ._core.streaming import ResumingStream
from ._core.transport import Request, Response
from .errors import Refused, Unreachable

Item = TypeVar("Item")


class _Closable(Generic[Item]):
    def __init__(self, source: Source[Item]) -> None:
        self._source = source

    def close(self) -> None:
        """Cancels the call. An iteration in progress ends without an error."""
        self._source.close()

    def cancel(self) -> None:
        """gRPC's name for `close`."""
        self.close()


class Stream(_Closable[Item]):
    """An iterator and context manager for one reader. Any thread may close it."""

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> Item:
        if (item := run(self._source.next())) is None:
            raise StopIteration
        return item

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class RpcStream(CallMethods, Stream[Response]):
    """The `Stream` of a blocking RPC. It is a `grpc.Call`, and its errors are `grpc.RpcError`s."""

    def __init__(self, opening: Coroutine[object, None, ResumingStream[Request, Response]]) -> None:
        try:
            stream = run(opening)
        except (Refused, Unreachable) as error:
            # `ClientClosed` is not converted: a loop that retries after `RpcError` must end.
            raise convert(error) from error.__cause__
        self._caller = stream.caller
        self._initial_metadata = stream.initial_metadata()
        self._state = CallState(stream)
        super().__init__(self._state)

    def __del__(self) -> None:
        # The thread that reads ahead would keep the call open. Opening may have failed.
        if hasattr(self, "_state"):
            self._state.close()

    def next(self) -> Response:
        return next(self)

    def cancel(self) -> bool:  # type: ignore[override]
        """Like `close`. Returns whether the call was still active."""
        return self._state.cancel()

    def add_callback(self, callback: Callable[[], object]) -> bool:
        """Arranges a call at the end of the stream. Returns `False` if it has already ended."""
        if (outcome := self._state.outcome()).done():
            return False
        outcome.add_done_callback(lambda _: callback())
        return True

    def time_remaining(self) -> float | None:
        seconds = self._caller.remaining_seconds()
        return None if seconds == math.inf else seconds

    def _wait(self, timeout: float | None = None) -> StreamError | None:
        try:
            return self._state.outcome().result(timeout)
        except concurrent.futures.TimeoutError:
            raise grpc.FutureTimeoutError from None


class AsyncStream(_Closable[Item]):
    """An asynchronous iterator and context manager. Cancelling a read loses no item."""

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> Item:
        if (item := await self._source.next()) is None:
            raise StopAsyncIteration
        return item

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        self.close()


class _Writable(_Closable[Response], Generic[Request, Response]):
    def __init__(self, source: ResumingStream[Request, Response]) -> None:
        super().__init__(source)
        self._send = source.send

    def send(self, request: Request) -> None:
        """Queues another request. A failure of the call is raised by the next read."""
        self._send(request)

    def done_sending(self) -> None:
        """Ends the requests. Responses continue until the server ends them."""
        self._send(None)


class DuplexStream(_Writable[Request, Response], Stream[Response]):
    """A `Stream` that also takes requests."""


class AsyncDuplexStream(_Writable[Request, Response], AsyncStream[Response]):
    """An `AsyncStream` that also takes requests."""
