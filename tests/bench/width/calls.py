"""Builds the table's calls, for each interface."""

import json
import shlex
from collections.abc import Callable
from functools import partial
from typing import Any
from urllib.parse import urlencode

from google.protobuf import descriptor_pool, json_format, message_factory
from google.protobuf.message import Message

from bessemer import Client
from tests.testbed.processes import output
from tests.testbed.redfish import Json

from .connection import LIMIT_SECONDS
from .row import Call, Context, Has, Request, Step

Expected = str | Has
# The SDK's attribute for each other service is its plural.
SINGULAR = {"Cluster", "Firmware", "Site"}


def call(interface: str, prepare: Callable[[Context], Request], expected: Expected) -> Call:
    return Call(interface, prepare, Has(expected) if isinstance(expected, str) else expected)


def cli(line: str, expected: Expected, may_report_problems: bool = False) -> Call:
    """Runs `bessemer`. The answer is all that it prints. A report of problems has the exit code 1."""

    def prepare(context: Context) -> Request:
        words = shlex.split(context.fill(line))

        def request() -> str:
            result = context.host.cluster.run("bessemer", *words, env=context.login.env)
            return output(result, int(may_report_problems and result.returncode == 1)) + result.stderr

        return request

    return call("cli", prepare, expected)


def _message(context: Context, method: str, fields: Json) -> tuple[Message, type[Message]]:
    """Returns the request and the response's type, for a method such as `Node.GetNode`."""
    service, name = method.split(".")
    descriptor = descriptor_pool.Default().FindMethodByName(f"bessemer.v1.{service}Service.{name}")
    request = json_format.ParseDict(context.fill(fields), message_factory.GetMessageClass(descriptor.input_type)())
    return request, message_factory.GetMessageClass(descriptor.output_type)


def grpc(method: str, fields: Json, expected: Expected) -> Call:
    """Calls on a plain channel. The answer is the response in protobuf's text format."""

    def prepare(context: Context) -> Request:
        request, response_type = _message(context, method, fields)
        path = "/bessemer.v1." + method.replace(".", "Service/")
        stub: Any = context.login.channel.unary_unary(path, type(request).SerializeToString, response_type.FromString)
        return partial(stub, request, LIMIT_SECONDS, [("authorization", f"Bearer {context.login.token}")])

    return call("grpc", prepare, expected)


def rpc(method: str, fields: Json, expected: Expected) -> list[Call]:
    """The same request by gRPC and by the SDK."""

    def prepare(context: Context) -> Request:
        service, name = method.split(".")
        stub = getattr(context.login.sdk, service.lower() + ("" if service in SINGULAR else "s"))
        return partial(getattr(stub, name), _message(context, method, fields)[0])

    return [grpc(method, fields, expected), call("sdk", prepare, expected)]


def sdk(function: Callable[[Client, Json], object], expected: Expected) -> Call:
    """For the SDK's own methods. `function` gets the client and the context's values."""
    return call("sdk", lambda context: partial(function, context.login.sdk, context.values), expected)


def rest(line: str, expected: Expected, body: object = None) -> Call:
    """`line` is the method and the path. The answer starts with `status` and its number."""

    def prepare(context: Context) -> Request:
        method, path = context.fill(line).split(" ")
        context.rest.open()
        content = None if body is None else json.dumps(context.fill(body)).encode()
        return partial(context.rest.send, method, path, content)

    return call("rest", prepare, expected)


def dashboard(path: str, expected: Expected, form: Json | None = None) -> Call:
    """Gets a page, or submits a form without following the redirection."""

    def prepare(context: Context) -> Request:
        context.login.dashboard.open()
        content = None if form is None else urlencode(context.fill(form), doseq=True).encode()
        return partial(context.login.dashboard.send, "GET" if form is None else "POST", context.fill(path), content)

    return call("dashboard", prepare, expected)


def metrics(expected: Expected) -> Call:
    def prepare(context: Context) -> Request:
        context.login.metrics.open()
        return partial(context.login.metrics.send, "GET", "/metrics")

    return call("metrics", prepare, expected)


def published(subject: str, cause: Call, text: str) -> Call:
    """Lasts from the start of `cause` until a subscriber has the message with `text`."""

    def prepare(context: Context) -> Request:
        receive, send = context.host.subscriber.listen(context.fill(subject)), cause.prepare(context)

        def request() -> str:
            send()
            return receive(context.fill(text))

        return request

    return call("nats", prepare, text)


def replayed(subject: str, expected: Expected) -> Call:
    return call("nats", lambda context: partial(context.host.subscriber.replay, context.fill(subject)), expected)


def until(condition: Call) -> Step:
    """Repeats a call until its answer is as expected."""

    def step(context: Context) -> None:
        def holds() -> bool:
            condition(context)
            return True

        context.host.cluster.wait_until(holds, f"`{condition.expected.pattern}`")

    return step
