"""The channel of the first releases, for programs that pass it to stubs from `*_pb2_grpc`.

It keeps the behaviour of those releases, so it shares no retry logic with `Client`, which new code
should use instead.
"""

from __future__ import annotations

import math
import random
import time
import uuid
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Any, TypeVar, cast
from urllib.parse import urlsplit

import grpc
from google.rpc.error_details_pb2 import ErrorInfo
from google.rpc.status_pb2 import Status

from ._core.transport import CHANNEL_OPTIONS, Headers
from .errors import Refused as Refused
from .errors import Unreachable as Unreachable

T = TypeVar("T")

ATTEMPT_SECONDS = 5
PAUSE_MIN_SECONDS = 0.025
PAUSE_MAX_SECONDS = 1.0
MESSAGE_BYTES_MAX = 16 * 1024 * 1024

# The codes of transient errors, and those of a broken connection.
PASSING = {grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.DEADLINE_EXCEEDED}
BROKEN = {grpc.StatusCode.UNKNOWN, grpc.StatusCode.INTERNAL, grpc.StatusCode.CANCELLED}


class Members:
    """A channel that retries unary calls at each member in turn. Streams are plain gRPC calls."""

    def __init__(
        self, urls: Sequence[str], credentials: grpc.ChannelCredentials | None, token: str | None, limit_seconds: float
    ):
        if not urls:
            raise ValueError("urls is empty: name at least one member, such as http://10.0.0.1:6385")
        self.urls = list(urls)
        self.channels = [channel_to(url, credentials) for url in urls]
        self._metadata = (("authorization", f"Bearer {token}"),) if token else ()
        self.limit_seconds = limit_seconds
        # The index of the member that receives calls.
        self.place = 0

    def unary_unary(self, method: str, *arguments: Any, **options: Any) -> Callable[..., Any]:
        calls = [channel.unary_unary(method, *arguments, **options) for channel in self.channels]

        def call(request: Any) -> Any:
            request = with_command_id(request)
            attempts = Attempts(self)
            while True:
                metadata = self._metadata + attempts.metadata()
                try:
                    return calls[self.place](request, timeout=ATTEMPT_SECONDS, metadata=metadata)
                except grpc.RpcError as error:
                    attempts.failed(error)

        return call

    def unary_stream(self, method: str, *arguments: Any, **options: Any) -> Callable[..., Any]:
        calls = [channel.unary_stream(method, *arguments, **options) for channel in self.channels]
        return lambda request: calls[self.place](request, metadata=self._metadata)

    def follow(self, open_stream: Callable[[], Iterable[T]]) -> Iterator[T]:
        """Yields the messages of an endless stream, and reopens it whenever it ends or breaks."""
        attempts = Attempts(self)
        while True:
            has_responded, broken = False, None
            try:
                for message in open_stream():
                    has_responded = True
                    yield message
            except grpc.RpcError as error:
                broken = error
            if has_responded:
                # The stream may have been idle for long, so the time limit starts again.
                attempts = Attempts(self)
            if broken is None:
                attempts.pass_on("the member ended the stream")
            else:
                attempts.failed(broken)

    def close(self) -> None:
        for channel in self.channels:
            channel.close()


class Attempts:
    """The attempts of one call."""

    def __init__(self, members: Members):
        self._members = members
        self._started = time.monotonic()
        self._failures = 0

    def metadata(self) -> tuple[tuple[str, str], ...]:
        """A retry states its age, so the server rejects it if the first outcome has expired."""
        milliseconds = math.ceil((time.monotonic() - self._started) * 1000)
        return (("x-bessemer-repeat-after-milliseconds", str(milliseconds)),) if self._failures else ()

    def failed(self, error: grpc.RpcError) -> None:
        """Selects the next member after a transient error, and otherwise raises `Refused`."""
        info, message = details(error), error.details() or ""
        if error.code() not in PASSING and (info is not None or error.code() not in BROKEN):
            info = info or ErrorInfo()
            raise Refused(error.code(), message, info.reason, dict(info.metadata)) from error
        self.pass_on(message)

    def pass_on(self, last: str) -> None:
        """Selects the next member, with backoff after each round, or raises `Unreachable`."""
        members = self._members
        waited = time.monotonic() - self._started
        if waited > members.limit_seconds:
            raise Unreachable(f"no response within {waited:.0f} s from {', '.join(members.urls)}; last error: {last}")
        count = len(members.channels)
        members.place = (members.place + 1) % count
        self._failures += 1
        rounds, rest = divmod(self._failures, count)
        if rest == 0:
            longest = min(PAUSE_MIN_SECONDS * 2 ** min(rounds - 1, 16), PAUSE_MAX_SECONDS)
            time.sleep(random.uniform(longest / 2, longest))


def channel_to(url: str, credentials: grpc.ChannelCredentials | None) -> grpc.Channel:
    parts = urlsplit(url)
    if parts.scheme == "https" and parts.netloc:
        return grpc.secure_channel(parts.netloc, credentials or grpc.ssl_channel_credentials(), CHANNEL_OPTIONS)
    if parts.scheme == "http" and parts.netloc:
        return grpc.insecure_channel(parts.netloc, CHANNEL_OPTIONS)
    raise ValueError(f"{url!r} is not a member's URL, such as http://10.0.0.1:6385")


def with_command_id(request: Any) -> Any:
    """Returns the request, or a copy with a new command id if that field is empty."""
    if "command_id" not in request.DESCRIPTOR.fields_by_name or request.command_id:
        return request
    request = type(request).FromString(request.SerializeToString())
    request.command_id = str(uuid.uuid4())
    return request


def details(error: grpc.RpcError) -> ErrorInfo | None:
    """Returns the reason and metadata that a member has attached to an error."""
    for key, value in cast(Headers, error.trailing_metadata() or ()):
        if key == "grpc-status-details-bin" and isinstance(value, bytes):
            for detail in Status.FromString(value).details:
                info = ErrorInfo()
                if detail.Unpack(info):
                    return info
    return None
