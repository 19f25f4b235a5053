"""The members of a cluster in the place of a channel: each call goes to one after the other until one answers."""

from __future__ import annotations

import math
import random
import time
import uuid
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import TypeVar
from urllib.parse import urlsplit

import grpc
from google.protobuf import descriptor_pool
from google.rpc.error_details_pb2 import ErrorInfo
from google.rpc.status_pb2 import Status

from .v1.options_pb2 import slow

T = TypeVar("T")

# How long one member is waited for: longer than an election.
ATTEMPT_SECONDS = 5
# The same for RPCs with the option `slow`.
SLOW_ATTEMPT_SECONDS = 150

# First pause once every member was tried, and the one that pauses grow to.
PAUSE_MIN_SECONDS = 0.025
PAUSE_MAX_SECONDS = 1.0

# A page of 1,000 nodes with their inventories.
MESSAGE_BYTES_MAX = 16 * 1024 * 1024

# What a member that cannot answer says, and what a connection that breaks looks like.
PASSING = {grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.DEADLINE_EXCEEDED}
BROKEN = {grpc.StatusCode.UNKNOWN, grpc.StatusCode.INTERNAL, grpc.StatusCode.CANCELLED}


class Refused(Exception):
    """A member answered, and it will not. `reason` is stable, such as `NODE_NOT_FOUND`; `metadata` has details for programs."""

    def __init__(self, code: grpc.StatusCode, message: str, reason: str, metadata: dict[str, str]):
        super().__init__(message)
        self.code = code
        self.reason = reason
        self.metadata = metadata


class Unreachable(Exception):
    """No member could be made to answer."""


class Members:
    """What generated stubs take for a channel."""

    def __init__(
        self,
        urls: Sequence[str],
        credentials: grpc.ChannelCredentials | None,
        token: str | None,
        limit_seconds: float,
    ):
        if not urls:
            raise ValueError("urls is empty: name at least one member, such as http://10.0.0.1:6385")
        self.urls = list(urls)
        self.channels = [channel_to(url, credentials) for url in urls]
        self._metadata = (("authorization", f"Bearer {token}"),) if token else ()
        self.limit_seconds = limit_seconds
        self.place = 0

    def unary_unary(self, method: str, *arguments, **options) -> Callable:
        calls = [channel.unary_unary(method, *arguments, **options) for channel in self.channels]
        descriptor = descriptor_pool.Default().FindMethodByName(method.strip("/").replace("/", "."))
        timeout = SLOW_ATTEMPT_SECONDS if descriptor.GetOptions().Extensions[slow] else ATTEMPT_SECONDS

        def call(request):
            request = with_command_id(request)
            attempts = self._attempts()
            while True:
                metadata = self._metadata + attempts.metadata()
                try:
                    return calls[self.place](request, timeout=timeout, metadata=metadata)
                except grpc.RpcError as error:
                    attempts.failed(error)

        return call

    def unary_stream(self, method: str, *arguments, **options) -> Callable:
        calls = [channel.unary_stream(method, *arguments, **options) for channel in self.channels]
        return lambda request: calls[self.place](request, metadata=self._metadata)

    def follow(self, open_stream: Callable[[], Iterable[T]]) -> Iterator[T]:
        """What an endless stream brings, which is opened again wherever it breaks."""
        attempts = self._attempts()
        while True:
            was_good, broken = False, None
            try:
                for message in open_stream():
                    was_good = True
                    yield message
            except grpc.RpcError as error:
                broken = error
            if was_good:
                # It may have had nothing to tell for long: the time counts from now.
                attempts = self._attempts()
            if broken is None:
                attempts.pass_on("the member ended the stream")
            else:
                attempts.failed(broken)

    def close(self) -> None:
        for channel in self.channels:
            channel.close()

    def _attempts(self) -> Attempts:
        return Attempts(self)


class Attempts:
    """The attempts of one call: who is asked next, and until when."""

    def __init__(self, members: Members):
        self._members = members
        self._begun = time.monotonic()
        self._failures = 0

    def metadata(self) -> tuple[tuple[str, str], ...]:
        """Every attempt but the first says how long ago that was, so that it is refused rather than done twice."""
        milliseconds = math.ceil((time.monotonic() - self._begun) * 1000)
        return (("x-bessemer-repeat-after-milliseconds", str(milliseconds)),) if self._failures else ()

    def failed(self, error: grpc.RpcError) -> None:
        """Passes on from a member, or raises what the caller must know."""
        info = details(error)
        if error.code() not in PASSING and (info is not None or error.code() not in BROKEN):
            info = info or ErrorInfo()
            raise Refused(error.code(), error.details(), info.reason, dict(info.metadata)) from error
        self.pass_on(error.details())

    def pass_on(self, last: str) -> None:
        """To the next member; after a pause, if all were tried."""
        members = self._members
        waited = time.monotonic() - self._begun
        if waited > members.limit_seconds:
            urls = ", ".join(members.urls)
            raise Unreachable(f"no answer within {waited:.0f} s from {urls}; the last one said: {last}")
        count = len(members.channels)
        members.place = (members.place + 1) % count
        self._failures += 1
        rounds, rest = divmod(self._failures, count)
        if rest == 0:
            longest = min(PAUSE_MIN_SECONDS * 2 ** min(rounds - 1, 16), PAUSE_MAX_SECONDS)
            time.sleep(random.uniform(longest / 2, longest))


def channel_to(url: str, credentials: grpc.ChannelCredentials | None) -> grpc.Channel:
    parts = urlsplit(url)
    options = [
        ("grpc.max_receive_message_length", MESSAGE_BYTES_MAX),
        # A host that dies says no goodbye, and a stream may have nothing to tell for long.
        ("grpc.keepalive_time_ms", 10_000),
        ("grpc.keepalive_timeout_ms", 5_000),
        ("grpc.http2.max_pings_without_data", 0),
    ]
    if parts.scheme == "https" and parts.netloc:
        credentials = credentials or grpc.ssl_channel_credentials()
        return grpc.secure_channel(parts.netloc, credentials, options)
    if parts.scheme == "http" and parts.netloc:
        return grpc.insecure_channel(parts.netloc, options)
    raise ValueError(f"{url!r} is no URL of a member, such as http://10.0.0.1:6385")


def with_command_id(request):
    """The request; one that changes something gets an id, by which it has its effect once however often it is sent."""
    if "command_id" not in request.DESCRIPTOR.fields_by_name or request.command_id:
        return request
    request = type(request).FromString(request.SerializeToString())
    request.command_id = str(uuid.uuid4())
    return request


def details(error: grpc.RpcError) -> ErrorInfo | None:
    """What a member says of its refusal for programs."""
    for key, value in error.trailing_metadata() or ():
        if key == "grpc-status-details-bin":
            for detail in Status.FromString(value).details:
                info = ErrorInfo()
                if detail.Unpack(info):
                    return info
    return None
