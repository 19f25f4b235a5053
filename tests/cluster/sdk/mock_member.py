"""A scripted gRPC server, for failures that a real member cannot produce on demand."""

import threading
from collections import defaultdict
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import partial
from typing import Any

import grpc
from google.protobuf import descriptor_pool, message_factory
from google.protobuf.message import Message
from google.rpc.error_details_pb2 import ErrorInfo, RetryInfo
from google.rpc.status_pb2 import Status

from .clients import SECONDS

Step = Message | Callable[[Any], object]


class MockMember(grpc.GenericRpcHandler):
    """Responds with UNIMPLEMENTED to every RPC without a script."""

    def __init__(self, owner: ExitStack) -> None:
        self.requests: dict[str, list[Message]] = defaultdict(list)
        self.metadata: list[dict[str, str]] = []
        self._scripts: dict[str, list[tuple[Step, ...]]] = defaultdict(list)
        server = grpc.server(ThreadPoolExecutor(8), [self], options=[("grpc.so_reuseport", 0)])
        self.url = f"http://127.0.0.1:{server.add_insecure_port('127.0.0.1:0')}"
        server.start()
        owner.callback(lambda: server.stop(0).wait(SECONDS))

    def on(self, rpc: str, *steps: Step) -> "MockMember":
        """Adds the responses and actions of the RPC's next call. The last script repeats."""
        self._scripts[rpc].append(steps)
        return self

    def service(self, handler_call_details: grpc.HandlerCallDetails) -> Any:
        method = descriptor_pool.Default().FindMethodByName(handler_call_details.method[1:].replace("/", "."))
        if method.name not in self._scripts:
            return None
        parse = message_factory.GetMessageClass(method.input_type).FromString
        return grpc.unary_stream_rpc_method_handler(partial(self._respond, method.name), parse)

    def _respond(self, rpc: str, request: Message, context: Any) -> Iterator[bytes]:
        self.requests[rpc].append(request)
        self.metadata.append(dict(context.invocation_metadata()))
        for step in self._scripts[rpc][: len(self.requests[rpc])][-1]:
            if isinstance(step, Message):
                yield step.SerializeToString()
            else:
                step(context)


def hang(context: Any) -> None:
    """Sends nothing until the client cancels the call."""
    cancelled = threading.Event()
    if context.add_callback(cancelled.set):
        cancelled.wait(2 * SECONDS)


def fail(code: str = "UNAVAILABLE", reason: str = "", retry_milliseconds: int = 0) -> Step:
    status = Status()
    if reason:
        status.details.add().Pack(ErrorInfo(reason=reason))
    if retry_milliseconds:
        retry = RetryInfo()
        retry.retry_delay.FromMilliseconds(retry_milliseconds)
        status.details.add().Pack(retry)

    def step(context: Any) -> None:
        context.set_trailing_metadata([("grpc-status-details-bin", status.SerializeToString())])
        context.abort(grpc.StatusCode[code], "scripted failure")

    return step
