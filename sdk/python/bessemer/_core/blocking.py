"""The transport of the blocking client. Its coroutines never suspend."""

import threading
import time
from collections.abc import Callable, Coroutine
from queue import SimpleQueue
from typing import cast

import grpc

from .transport import CHANNEL_OPTIONS, Call, Endpoint, Headers, Interrupted, Result


def run(coroutine: Coroutine[object, None, Result]) -> Result:
    """Completes a coroutine that uses a `BlockingTransport`."""
    try:
        coroutine.send(None)
    except StopIteration as finished:
        return cast(Result, finished.value)
    coroutine.close()
    raise RuntimeError("a coroutine of the blocking client was suspended")


class BlockingTransport:
    def __init__(self, credentials: grpc.ChannelCredentials | None) -> None:
        self._credentials = credentials
        self._channels: dict[Endpoint, grpc.Channel] = {}
        self._lock = threading.Lock()

    async def call(self, endpoint: Endpoint, path: str, request: bytes, headers: Headers, timeout: float) -> bytes:
        method: grpc.UnaryUnaryMultiCallable[bytes, bytes] = self._channel(endpoint).unary_unary(path)
        return method(request, timeout=timeout, metadata=headers)

    def open(self, endpoint: Endpoint, path: str, request: bytes, headers: Headers, is_duplex: bool) -> Call:
        return _Call(self._channel(endpoint), path, request, headers, is_duplex)

    async def sleep(self, seconds: float) -> None:
        time.sleep(seconds)

    async def offload(self, work: Callable[[], Result]) -> Result:
        return work()

    async def close(self) -> None:
        with self._lock:
            for channel in self._channels.values():
                channel.close()

    def _channel(self, endpoint: Endpoint) -> grpc.Channel:
        with self._lock:
            if endpoint not in self._channels:
                if endpoint.uses_tls:
                    credentials = self._credentials or grpc.ssl_channel_credentials()
                    self._channels[endpoint] = grpc.secure_channel(endpoint.address, credentials, CHANNEL_OPTIONS)
                else:
                    self._channels[endpoint] = grpc.insecure_channel(endpoint.address, CHANNEL_OPTIONS)
            return self._channels[endpoint]


class _Call:
    def __init__(self, channel: grpc.Channel, path: str, request: bytes, headers: Headers, is_duplex: bool) -> None:
        self._requests: SimpleQueue[bytes | None] = SimpleQueue()
        self._is_cancelled = False
        if is_duplex:
            self.send(request)
            duplex: grpc.StreamStreamMultiCallable[bytes, bytes] = channel.stream_stream(path)
            self._call = duplex(iter(self._requests.get, None), metadata=headers)
        else:
            method: grpc.UnaryStreamMultiCallable[bytes, bytes] = channel.unary_stream(path)
            self._call = method(request, metadata=headers)

    async def read(self, timeout: float | None) -> bytes | None:
        # gRPC has a timeout for a whole call, but none for one read.
        watchdog = None
        if timeout is not None:
            watchdog = threading.Timer(timeout, self.cancel)
            watchdog.daemon = True
            watchdog.start()
        try:
            return next(self._call, None)
        except grpc.RpcError:
            if self._is_cancelled:
                raise Interrupted from None
            raise
        finally:
            if watchdog:
                watchdog.cancel()

    def initial_metadata(self) -> Headers:
        return self._call.initial_metadata() or ()

    def send(self, request: bytes | None) -> None:
        self._requests.put(request)

    def cancel(self) -> None:
        self._is_cancelled = True
        self._call.cancel()
        self.send(None)

    def __del__(self) -> None:
        # gRPC cancels an abandoned call, but its thread would still wait for requests.
        self.send(None)
