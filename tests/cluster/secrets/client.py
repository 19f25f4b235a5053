"""Sends requests as any role by gRPC and HTTP, and records every response."""

import json
import re
import socket
import ssl
import threading
import time
from collections.abc import Callable, Mapping
from contextlib import closing, suppress
from dataclasses import dataclass
from http.client import HTTPException, HTTPSConnection
from typing import Any

import grpc
from google.protobuf import json_format, message_factory, text_format

from tests.testbed import web
from tests.testbed.checks import Failure, check
from tests.testbed.cluster import Cluster

from .endpoints import DASHBOARD, REST, Endpoint
from .policy import Role, Surface

TIMEOUT = 60
#: A stream that never ends is read until it has been silent for this long after its first data.
IDLE_SECONDS = 0.25
FIRST_DATA_SECONDS = 3
DENIED = ("UNAUTHENTICATED", "PERMISSION_DENIED", "401", "403")
REFUSAL = re.compile(rb"may not call|it requires (the role|a caller)")

#: The user name, the role and the project of a caller.
Identity = tuple[str, str, str]


@dataclass(frozen=True)
class Request:
    endpoint: Endpoint
    #: Of an HTTP request, with its query.
    path: str
    body: bytes

    def __str__(self) -> str:
        if self.endpoint.rpc:
            message = message_class(self.endpoint.rpc.input_type).FromString(self.body)
            return text_format.MessageToString(message, as_one_line=True)
        return f"{self.path} {self.body.decode()}".strip()


@dataclass(frozen=True)
class Response:
    role: Role
    request: Request
    #: A gRPC status name or an HTTP status code.
    status: str
    #: The messages of an RPC, or the one body of an HTTP response.
    messages: tuple[bytes, ...]
    #: The HTTP headers, or a gRPC error's text and details.
    trailer: bytes

    @property
    def is_ok(self) -> bool:
        return self.status == "OK" or self.status.startswith("2")

    @property
    def is_refused(self) -> bool:
        """Whether the permission table refused the call, as it would any other request to the endpoint."""
        return self.status in DENIED and (self.role is Role.NOBODY or REFUSAL.search(self.content) is not None)

    @property
    def content(self) -> bytes:
        return b"\n".join((*self.messages, self.trailer))

    @property
    def surface(self) -> Surface:
        endpoint = self.request.endpoint
        if "LogService/" in endpoint.name or endpoint.name.endswith("/logs"):
            return Surface.DIAGNOSTICS
        if endpoint.listener == DASHBOARD:
            return Surface.PAGE if endpoint.is_read else Surface.FORM
        if self.role is Role.ADMIN and endpoint.rpc:
            if "TemplateService/" in endpoint.name:
                return Surface.TEMPLATE
            if any(it in endpoint.name for it in ("EventService/", "/Backup")):
                return Surface.RAW
        return Surface.EVENTS if "EventService/" in endpoint.name or endpoint.name == "GET /v1/events" else Surface.API

    def parsed(self) -> list[Any]:
        return [message_class(self.request.endpoint.rpc.output_type).FromString(it) for it in self.messages]

    def json(self) -> Any:
        """Returns the body, or the last message of an RPC."""
        if self.request.endpoint.rpc:
            return json_format.MessageToDict(self.parsed()[-1], preserving_proto_field_name=True)
        return json.loads(self.messages[0] or "null")


def message_class(descriptor: Any) -> Any:
    return message_factory.GetMessageClass(descriptor)


def rpc_request(endpoint: Endpoint, fields: Mapping[str, object]) -> Request:
    """`fields` is in protobuf's JSON form, except that `update_mask` is a list of paths."""
    message = message_class(endpoint.rpc.input_type)()
    json_format.ParseDict({name: value for name, value in fields.items() if name != "update_mask"}, message)
    if "update_mask" in fields:
        message.update_mask.paths.extend(fields["update_mask"])
    return Request(endpoint, "", message.SerializeToString(deterministic=True))


class Client:
    """Uses tokens with members, and certificates with the services that know no tokens."""

    def __init__(self, cluster: Cluster, endpoints: list[Endpoint], identities: Mapping[Role, Identity]) -> None:
        self.responses: list[Response] = []
        self.tokens: dict[Role, str] = {}
        self._cluster = cluster
        self._rpcs = {it.rpc.name: it for it in reversed(endpoints) if it.rpc and it.listener == "api"}
        self._routes = [it for it in endpoints if it.listener == REST]
        self._channels: dict[tuple[Role, str], grpc.Channel] = {}
        self._connections = threading.local()
        pki = cluster.dir / "pki"
        self._tls = ssl.create_default_context(cafile=pki / "ca.pem")
        authority = (pki / "ca.pem").read_bytes()
        self._credentials = {Role.NOBODY: grpc.ssl_channel_credentials(authority)}
        for role, (name, level, project) in identities.items():
            scope = [f"--project={project}"] if project else []
            self.tokens[role] = cluster.json("token", "issue", name, f"--role={level}", *scope)["token"]
            cluster.cli("pki", "issue", level, name, "--dir=pki", *scope)
            key, chain = ((pki / f"{level}-{name}{suffix}.pem").read_bytes() for suffix in ("-key", ""))
            self._credentials[role] = grpc.ssl_channel_credentials(authority, key, chain)

    def rpc(self, role: Role, method: str, /, **fields: object) -> Response:
        """Calls a member's RPC."""
        return self.send(role, rpc_request(self._rpcs[method], fields))

    def must(self, role: Role, method: str, /, **fields: object) -> Any:
        """Calls a member's RPC, which must succeed."""
        response = self.rpc(role, method, **fields)
        check(response.is_ok, f"{method} as {role.value}: {response.status}: {response.trailer[:400]!r}")
        return response.json()

    def rest(self, role: Role, method: str, path: str, body: object = None) -> Response:
        name = f"{method} {path.partition('?')[0]}"
        endpoint = next(it for it in self._routes if re.fullmatch(re.sub(r"\{\w+\}", "[^/]+", it.name), name))
        return self.send(role, Request(endpoint, path, b"" if body is None else json.dumps(body).encode()))

    def send(self, role: Role, request: Request, until: threading.Event | None = None) -> Response:
        """Reads a stream until it is silent or, if that is given, until `until` is set."""
        send = self._grpc if request.endpoint.rpc else self._http
        response = send(role, request, until)
        self.responses.append(response)
        return response

    def _grpc(self, role: Role, request: Request, until: threading.Event | None) -> Response:
        endpoint = request.endpoint
        has_token = endpoint.listener == "api" and role is not Role.NOBODY
        metadata = [("authorization", f"Bearer {self.tokens[role]}")] if has_token else []
        channel = self._channel(Role.NOBODY if has_token else role, endpoint.listener)
        messages: list[bytes] = []
        try:
            if endpoint.is_stream:
                # All kinds of RPC look alike on the wire.
                method: Any = channel.unary_stream(f"/{endpoint.name}")
                call = method(request.body, metadata=metadata, timeout=None if until else TIMEOUT)
                is_finite = endpoint.rpc.name in ("Backup", "PrepareImage", "VerifyImage")
                with _Watchdog((lambda: None) if is_finite else call.cancel, until) as watchdog:
                    for message in call:
                        messages.append(message)
                        watchdog.feed()
            else:
                method = channel.unary_unary(f"/{endpoint.name}")
                messages.append(method(request.body, metadata=metadata, timeout=TIMEOUT))
        except grpc.RpcError as error:
            if error.code() is not grpc.StatusCode.CANCELLED:
                pairs: Any = error.trailing_metadata() or ()
                details = [
                    value if isinstance(value, bytes) else value.encode() for key, value in pairs if key != "date"
                ]
                trailer = b"\n".join([(error.details() or "").encode(), *details])
                return Response(role, request, error.code().name, tuple(messages), trailer)
        return Response(role, request, "OK", tuple(messages), b"")

    def _channel(self, role: Role, listener: str) -> grpc.Channel:
        if (role, listener) not in self._channels:
            options = [("grpc.enable_http_proxy", 0), ("grpc.max_receive_message_length", -1)]
            channel = grpc.secure_channel(self._cluster.address(listener), self._credentials[role], options)
            self._channels[role, listener] = self._cluster.enter_context(channel)
        return self._channels[role, listener]

    def _http(self, role: Role, request: Request, until: threading.Event | None) -> Response:
        endpoint, token = request.endpoint, self.tokens.get(role)
        if endpoint.listener == DASHBOARD:
            headers = {"Content-Type": "application/x-www-form-urlencoded", "Sec-Fetch-Site": "same-origin"}
            headers |= {"Cookie": f"__Host-bessemer-token={token}"} if token else {}
        else:
            headers = web.HEADERS | ({"X-Auth-Token": token} if token else {})
        method = endpoint.name.split()[0]
        if endpoint.is_stream:
            with closing(self._connect(endpoint.listener)) as connection:
                connection.request(method, request.path, headers=headers)
                stream, body = connection.sock, b""
                response = connection.getresponse()
                with _Watchdog(lambda: socket.socket.shutdown(stream, socket.SHUT_RDWR), until) as watchdog:
                    with suppress(OSError, HTTPException):
                        while piece := response.read1():
                            body += piece
                            watchdog.feed()
        else:
            connections = vars(self._connections)
            if endpoint.listener not in connections:
                connections[endpoint.listener] = self._connect(endpoint.listener)
            connection = connections[endpoint.listener]
            for is_retry in False, True:
                try:
                    connection.request(method, request.path, request.body or None, headers)
                    response = connection.getresponse()
                    body = response.read()
                    break
                except (OSError, HTTPException) as error:
                    # The server closes a connection that is idle, or whose request body it has not read.
                    connection.close()
                    if is_retry:
                        raise Failure(f"{endpoint} {request}: {error!r}") from error
        trailer = "\n".join(f"{name}: {value}" for name, value in response.getheaders()).encode()
        return Response(role, request, str(response.status), (body,), trailer)

    def _connect(self, listener: str) -> HTTPSConnection:
        return HTTPSConnection(self._cluster.address(listener), timeout=TIMEOUT, context=self._tls)


class _Watchdog:
    """Cancels a stream when it is silent, or when `until` is set."""

    def __init__(self, cancel: Callable[[], object], until: threading.Event | None) -> None:
        self._cancel, self._until = cancel, until
        self._deadline = time.monotonic() + FIRST_DATA_SECONDS
        self._done = threading.Event()

    def __enter__(self) -> "_Watchdog":
        threading.Thread(target=self._watch, daemon=True).start()
        return self

    def __exit__(self, *_: object) -> None:
        self._done.set()

    def feed(self) -> None:
        self._deadline = time.monotonic() + IDLE_SECONDS

    def _watch(self) -> None:
        while not self._done.wait(0.05):
            if self._until.is_set() if self._until else time.monotonic() > self._deadline:
                with suppress(OSError):
                    self._cancel()
                return
