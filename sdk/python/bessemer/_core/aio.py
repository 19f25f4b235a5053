"""The transport of the asyncio client."""

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import suppress

import grpc
from grpc import aio

from .transport import CHANNEL_OPTIONS, Call, Endpoint, Headers, Interrupted, Result


class AsyncioTransport:
    def __init__(self, credentials: grpc.ChannelCredentials | None) -> None:
        self._credentials = credentials
        self._channels: dict[Endpoint, aio.Channel] = {}

    async def call(self, endpoint: Endpoint, path: str, request: bytes, headers: Headers, timeout: float) -> bytes:
        method: aio.UnaryUnaryMultiCallable[bytes, bytes] = self._channel(endpoint).unary_unary(path)
        return await method(request, timeout=timeout, metadata=headers)

    def open(self, endpoint: Endpoint, path: str, request: bytes, headers: Headers, is_duplex: bool) -> Call:
        return _Call(self._channel(endpoint), path, request, headers, is_duplex)

    async def sleep(self, seconds: float) -> None:
        await asyncio.sleep(seconds)

    async def offload(self, work: Callable[[], Result]) -> Result:
        return await asyncio.to_thread(work)

    async def close(self) -> None:
        for channel in self._channels.values():
            await channel.close(None)

    def _channel(self, endpoint: Endpoint) -> aio.Channel:
        # A channel binds to the current event loop, so it is created on first use.
        if endpoint not in self._channels:
            if endpoint.uses_tls:
                credentials = self._credentials or grpc.ssl_channel_credentials()
                self._channels[endpoint] = aio.secure_channel(endpoint.address, credentials, CHANNEL_OPTIONS)
            else:
                self._channels[endpoint] = aio.insecure_channel(endpoint.address, CHANNEL_OPTIONS)
        return self._channels[endpoint]


class _Call:
    _call: "aio.StreamStreamCall[bytes, bytes] | aio.UnaryStreamCall[bytes, bytes]"

    def __init__(self, channel: aio.Channel, path: str, request: bytes, headers: Headers, is_duplex: bool) -> None:
        self._loop = asyncio.get_running_loop()
        self._requests: asyncio.Queue[bytes | None] = asyncio.Queue()
        self._reading: asyncio.Task[object] | None = None
        if is_duplex:
            self.send(request)
            duplex: aio.StreamStreamMultiCallable[bytes, bytes] = channel.stream_stream(path)
            self._call = duplex(_drain(self._requests), metadata=headers)
        else:
            method: aio.UnaryStreamMultiCallable[bytes, bytes] = channel.unary_stream(path)
            self._call = method(request, metadata=headers)

    async def read(self, timeout: float | None) -> bytes | None:
        # Cancelling gRPC's read cancels the whole call. In its own task, it outlives the reader.
        if self._reading is None:
            self._reading = asyncio.create_task(self._call.read())
            # Marks an error as retrieved, in case the reader does not return.
            self._reading.add_done_callback(lambda task: task.cancelled() or task.exception())
        reading = self._reading
        await asyncio.wait([reading], timeout=timeout)
        if not reading.done() or reading.cancelled():
            raise Interrupted
        self._reading = None
        response = reading.result()
        return response if isinstance(response, bytes) else None

    def initial_metadata(self) -> Headers:
        raise NotImplementedError("only the blocking client's streams are gRPC calls")

    def send(self, request: bytes | None) -> None:
        self._requests.put_nowait(request)

    def cancel(self) -> None:
        self._call.cancel()
        self.send(None)

    def __del__(self) -> None:
        # gRPC's tasks can keep an abandoned call alive. The call or its loop may not exist.
        with suppress(AttributeError, RuntimeError):
            self._loop.call_soon_threadsafe(self._call.cancel)


async def _drain(queue: asyncio.Queue[bytes | None]) -> AsyncIterator[bytes]:
    while (request := await queue.get()) is not None:
        yield request
