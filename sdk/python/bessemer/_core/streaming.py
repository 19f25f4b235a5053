"""Streaming calls that fail over to another member."""

import math
from typing import Generic

import grpc

from ..errors import TimedOut, Unreachable
from ..options import CallOptions
from . import resume, status
from .caller import Caller, prepare
from .headers import with_trace_context
from .retry import PAUSE_MIN_SECONDS
from .status import Failure
from .transport import Call, Headers, Interrupted, Method, Request, Response

# A member that is cut off from its quorum still answers keepalives. Opening a watch needs a
# quorum, so a watch that has been silent for this long is reopened.
SILENCE_SECONDS = 15.0

_SILENT = Failure(grpc.StatusCode.DEADLINE_EXCEEDED, "the API service did not respond in time")
_ENDED = Failure(grpc.StatusCode.UNAVAILABLE, "the API service ended the stream")


class ResumingStream(Generic[Request, Response]):
    def __init__(self, caller: Caller, method: Method[Request, Response], request: Request) -> None:
        # Counts the calls so far, so that a reader can detect a reconnection.
        self.connections = 0
        self.caller = caller
        self._method = method
        self._request = request
        self._headers = with_trace_context(caller.headers)
        self._is_watch = resume.is_watch(request)
        self._endpoint = caller.members.current()
        self._call: Call | None = None
        self._first: Response | None = None
        self._attempts = caller.attempts(method.path)
        self._is_established = False
        self._is_closed = False
        self._error: Exception | None = None

    async def open(self) -> None:
        """Waits for the first response, which fixes the revision of a watch."""
        try:
            self._first = await self.next()
        except BaseException:
            self.close()
            raise

    async def next(self) -> Response | None:
        if self._error:
            raise self._error
        response, self._first = self._first, None
        try:
            while response is None and not self._is_closed:
                response = await self._step()
        except Exception as error:
            # Later reads fail too, so a truncated stream never appears complete.
            self._error = error
            self.close()
            raise
        return response

    def initial_metadata(self) -> Headers:
        """Returns the response headers of the current call of an open stream."""
        return self._call.initial_metadata() if self._call else ()

    def send(self, request: Request | None) -> None:
        if (call := self._call) is None:
            raise ValueError("the stream has ended")
        call.send(None if request is None else self._method.copy(request).SerializeToString())

    def close(self) -> None:
        self._is_closed, self._first = True, None
        self._disconnect()

    async def _step(self) -> Response | None:
        """Reads one response, or else handles one failure or the end of the stream."""
        self.caller.members.check_open()
        timeout = self._read_timeout()
        call = self._call or self._connect()
        try:
            # Another thread may have closed the stream before the new call was stored.
            data = None if self._is_closed else await call.read(timeout)
        except Interrupted:
            failure = _SILENT
        except grpc.RpcError as error:
            failure = status.decode(error)
        else:
            if data is not None:
                self._is_established = True
                response = self._method.response_type.FromString(data)
                resume.advance(self._request, response)
                return response
            failure = _ENDED
        self._disconnect()
        if self._is_closed or (failure is _ENDED and not self._is_watch):
            self.close()
        else:
            await self._recover(failure)
        return None

    async def _recover(self, failure: Failure) -> None:
        if self._is_established:
            self.caller.members.check_open()
            self._check_deadline()
            if failure.is_transient and not resume.can_reopen(self._request):
                self.caller.members.leave(self._endpoint)
                message = f"{self._method.path} was interrupted and cannot resume: {failure.message}"
                raise Unreachable(message) from failure.cause
            self._is_established = False
            self._attempts = self.caller.attempts(self._method.path)
            # Avoids a busy loop if every member fails right after its first response.
            await self.caller.members.transport.sleep(PAUSE_MIN_SECONDS)
            if failure in (_SILENT, _ENDED):
                # Both are normal for a watch, so the same member is tried first.
                return
        await self._attempts.failed(self._endpoint, failure)

    def _read_timeout(self) -> float | None:
        if not self._is_established:
            return self._attempts.timeout(is_slow=not self._is_watch)
        self._check_deadline()
        seconds = min(self.caller.remaining_seconds(), SILENCE_SECONDS if self._is_watch else math.inf)
        return None if seconds == math.inf else seconds

    def _check_deadline(self) -> None:
        if not self.caller.remaining_seconds():
            raise TimedOut(f"the timeout of {self._method.path} expired")

    def _connect(self) -> Call:
        members, method = self.caller.members, self._method
        self._endpoint = members.current()
        self.connections += 1
        payload, headers = self._request.SerializeToString(), self._headers + self._attempts.headers()
        self._call = call = members.transport.open(self._endpoint, method.path, payload, headers, method.is_duplex)
        return call

    def _disconnect(self) -> None:
        call, self._call = self._call, None
        if call:
            call.cancel()


async def open_stream(
    caller: Caller, method: Method[Request, Response], request: Request, options: CallOptions
) -> ResumingStream[Request, Response]:
    caller, request = caller.for_operation(options), prepare(method, request)
    await resume.pin_node(caller, request)
    stream = ResumingStream(caller, method, request)
    await stream.open()
    return stream
