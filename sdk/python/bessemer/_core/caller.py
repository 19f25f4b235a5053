"""Makes unary calls with a set of options."""

from __future__ import annotations

import math
import time
import uuid
from dataclasses import dataclass, replace

import grpc

from ..options import CallOptions, Metadata
from . import deploy_warnings, status
from .headers import merge, with_actor, with_trace_context
from .members import Members
from .retry import Attempts
from .transport import Headers, Method, Request, Response


@dataclass(frozen=True, repr=False)
class Caller:
    members: Members
    headers: Headers = ()
    # The limit for each call.
    timeout: float | None = None
    # The `time.monotonic()` at which all calls and streams end.
    deadline: float = math.inf

    def with_token(self, token: str | None) -> Caller:
        return self.with_options(metadata={"authorization": f"Bearer {token}"}) if token else self

    def with_options(
        self, *, timeout: float | None = None, metadata: Metadata | None = None, actor: str | None = None
    ) -> Caller:
        headers = merge(self.headers, metadata or ())
        if actor is not None:
            headers = with_actor(headers, actor)
        return replace(self, headers=headers, timeout=self.timeout if timeout is None else timeout)

    def for_operation(self, options: CallOptions) -> Caller:
        """Applies the options of a stream or a series of calls: `timeout` bounds all of it."""
        caller, timeout = self.with_options(**options), options.get("timeout")
        return caller if timeout is None else caller.within(timeout)

    def within(self, seconds: float) -> Caller:
        return replace(self, deadline=min(self.deadline, time.monotonic() + seconds))

    def remaining_seconds(self) -> float:
        return max(0, self.deadline - time.monotonic())

    def attempts(self, path: str) -> Attempts:
        return Attempts(self.members, path, self.timeout, self.deadline)

    async def call(self, method: Method[Request, Response], request: Request) -> Response:
        payload = prepare(method, request).SerializeToString()
        headers = with_trace_context(self.headers)
        attempts = self.attempts(method.path)
        while True:
            endpoint = self.members.current()
            try:
                data = await self.members.transport.call(
                    endpoint, method.path, payload, headers + attempts.headers(), attempts.timeout(method.is_slow)
                )
                break
            except grpc.RpcError as error:
                failure = status.decode(error)
            await attempts.failed(endpoint, failure)
        response = method.response_type.FromString(data)
        deploy_warnings.report(request, response)
        return response


def prepare(method: Method[Request, Response], request: Request) -> Request:
    """Copies a request, and fills in an empty command id to make its retries idempotent."""
    request = method.copy(request)
    if hasattr(request, "command_id") and not request.command_id:
        request.command_id = str(uuid.uuid4())
    return request
