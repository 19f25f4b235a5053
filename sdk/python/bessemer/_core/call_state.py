"""Tracks the end of a blocking streaming RPC, for the methods of `grpc.Call`."""

import threading
from concurrent.futures import Future, InvalidStateError
from contextlib import suppress
from typing import Generic

from grpc import StatusCode

from ..errors import ClientClosed, Refused, Unreachable
from .blocking import run
from .rpc_errors import Cancelled, Status, StreamError, convert
from .streaming import ResumingStream
from .transport import Request, Response

# How soon a stream that nobody reads notices that its client is closed.
POLL_SECONDS = 0.2

_CANCELLED = Status(StatusCode.CANCELLED, "Locally cancelled by application!")


class CallState(Generic[Request, Response]):
    """A `Source` of the responses of a stream.

    A stream notices its end only while it is read, whereas gRPC also reports it to a caller that
    waits. So the first use of `outcome` starts a thread that reads one response ahead.
    """

    def __init__(self, stream: ResumingStream[Request, Response]) -> None:
        self._stream = stream
        self._outcome: Future[StreamError | None] = Future()
        self._is_cancelled = False
        self._error: StreamError | None = None
        self._reading = threading.Lock()
        self._ahead: Response | None = None
        self._consumed = threading.Event()
        # Acquired by the first use of `outcome`, and never released.
        self._started = threading.Lock()

    def outcome(self) -> Future[StreamError | None]:
        """Completes when the stream ends, with its error if it has one."""
        if not self._outcome.done() and self._started.acquire(blocking=False):
            threading.Thread(target=self._read_ahead, name="bessemer-stream", daemon=True).start()
        return self._outcome

    async def next(self) -> Response | None:
        response = self._read(is_ahead=False)
        self._consumed.set()
        return response

    def close(self) -> None:
        self.cancel()

    def cancel(self) -> bool:
        """Returns whether the stream was still active."""
        was_active = not self._outcome.done()
        self._is_cancelled = True
        self._stream.close()
        self._end(None)
        return was_active

    def _read(self, *, is_ahead: bool) -> Response | None:
        try:
            with self._reading:
                if is_ahead:
                    self._stream.caller.members.check_open()
                response, self._ahead = self._ahead, None
                if response is None or self._is_cancelled:
                    response = run(self._stream.next())
                if is_ahead:
                    self._ahead = response
        except (Refused, Unreachable, ClientClosed) as error:
            self._error = self._error or convert(error)
            self._end(self._error)
            raise self._error from error.__cause__
        except Exception as error:
            self._end(StreamError(error).with_status(Status(StatusCode.INTERNAL, str(error))))
            raise
        if response is None:
            self._end(None)
        return response

    def _read_ahead(self) -> None:
        # The outcome has the error, and the stream raises it again at the next read.
        with suppress(Exception):
            while not self._outcome.done():
                self._consumed.clear()
                self._read(is_ahead=True)
                self._consumed.wait(POLL_SECONDS)

    def _end(self, error: StreamError | None) -> None:
        """Runs the callbacks, unless the stream has ended before."""
        with suppress(InvalidStateError):
            self._outcome.set_result(Cancelled().with_status(_CANCELLED) if self._is_cancelled else error)
