"""TCP ports, and an HTTP client that ignores proxy settings."""

import json
import socket
import ssl
from collections.abc import Mapping
from contextlib import ExitStack, closing
from dataclasses import dataclass
from http.client import HTTPConnection, HTTPSConnection
from typing import Any
from urllib.parse import urlsplit

LOOPBACK = "127.0.0.1"
# The latest microversion of the first release, which clients of that release keep sending.
REST_VERSION = "1.115"
HEADERS = {"X-OpenStack-Ironic-API-Version": REST_VERSION, "Content-Type": "application/json"}


@dataclass(frozen=True)
class Response:
    status: int
    body: bytes

    def json(self) -> Any:
        return json.loads(self.body)


def request(
    method: str, url: str, body: object = None, headers: Mapping[str, str] = {}, tls: ssl.SSLContext | None = None
) -> Response:
    """`tls` applies only to an https URL."""
    scheme, host, *_ = urlsplit(url)
    content = None if body is None else json.dumps(body).encode()
    client = HTTPSConnection(host, timeout=60, context=tls) if scheme == "https" else HTTPConnection(host, timeout=60)
    with closing(client):
        client.request(method, url.partition(host)[2], content, {**HEADERS, **headers})
        response = client.getresponse()
        return Response(response.status, response.read())


def reserve_port(owner: ExitStack, host: str = LOOPBACK) -> int:
    """Returns a port that the kernel assigns to no other socket until `owner` closes."""
    # This socket never listens, so a server with SO_REUSEADDR can bind the port too.
    reservation = owner.enter_context(_socket(host))
    reservation.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    reservation.bind((host, 0))
    return int(reservation.getsockname()[1])


def is_listening(port: int, host: str = LOOPBACK) -> bool:
    with _socket(host) as probe:
        return probe.connect_ex((host, port)) == 0


def _socket(host: str) -> socket.socket:
    return socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET)
