"""The interface between the shared logic and gRPC's blocking or asyncio API."""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Generic, Protocol, TypeAlias, TypeVar

from google.protobuf.message import Message

Request = TypeVar("Request", bound=Message)
Response = TypeVar("Response", bound=Message)
Result = TypeVar("Result")
Headers: TypeAlias = tuple[tuple[str, str | bytes], ...]

CHANNEL_OPTIONS = (
    # A page of 1,000 nodes with their inventories.
    ("grpc.max_receive_message_length", 16 << 20),
    # Keepalives detect a hung member or a half-open connection while a stream is idle.
    ("grpc.keepalive_time_ms", 10_000),
    ("grpc.keepalive_timeout_ms", 5_000),
    ("grpc.http2.ping_timeout_ms", 5_000),
    ("grpc.http2.max_pings_without_data", 0),
    # Despite its name, this is the timeout for connecting.
    ("grpc.min_reconnect_backoff_ms", 5_000),
    # With gRPC's default, a restarted member could go unused for two minutes.
    ("grpc.max_reconnect_backoff_ms", 2_000),
)


@dataclass(frozen=True)
class Endpoint:
    url: str
    address: str
    uses_tls: bool


@dataclass(frozen=True)
class Method(Generic[Request, Response]):
    path: str
    request_type: type[Request]
    response_type: type[Response]
    is_slow: bool = False
    is_duplex: bool = False

    def copy(self, request: Request) -> Request:
        """Checks the type of a caller's request, and returns a copy that may be modified."""
        if not isinstance(request, self.request_type):
            raise TypeError(f"{self.path} takes {self.request_type.__name__}, not {type(request).__name__}")
        copy = self.request_type()
        copy.CopyFrom(request)
        return copy


class Interrupted(Exception):
    """A read timed out, or its call was cancelled locally."""


class Call(Protocol):
    """A streaming call to one member."""

    async def read(self, timeout: float | None) -> bytes | None:
        """Returns a response, or `None` at the end. Raises `grpc.RpcError` or `Interrupted`."""

    def initial_metadata(self) -> Headers:
        """Returns the response headers, once a response has been read."""

    def send(self, request: bytes | None) -> None:
        """Queues a request of a duplex call. `None` ends the requests."""

    def cancel(self) -> None: ...


class Transport(Protocol):
    """Exchanges serialized messages with single members, without retries."""

    async def call(self, endpoint: Endpoint, path: str, request: bytes, headers: Headers, timeout: float) -> bytes: ...

    def open(self, endpoint: Endpoint, path: str, request: bytes, headers: Headers, is_duplex: bool) -> Call: ...

    async def sleep(self, seconds: float) -> None: ...

    async def offload(self, work: Callable[[], Result]) -> Result:
        """Runs file I/O without blocking an event loop."""

    async def close(self) -> None: ...
