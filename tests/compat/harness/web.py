"""A minimal HTTP client and file server, on loopback only."""

import contextlib
import http.client
import http.server
import json
import threading
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Any

HOST = "127.0.0.1"

# The latest microversion of the first release. A client written against that release keeps sending it.
REST_VERSION = "1.115"


@dataclass(frozen=True)
class Response:
    status: int
    body: bytes

    def json(self) -> Any:
        return json.loads(self.body)


def request(port: int, method: str, path: str, body: object = None) -> Response:
    headers = {"X-OpenStack-Ironic-API-Version": REST_VERSION, "Content-Type": "application/json"}
    with contextlib.closing(http.client.HTTPConnection(HOST, port, timeout=60)) as connection:
        connection.request(method, path, None if body is None else json.dumps(body).encode(), headers)
        response = connection.getresponse()
        return Response(response.status, response.read())


@contextlib.contextmanager
def serve(port: int, files: Mapping[str, bytes]) -> Iterator[list[str]]:
    """Serves `files` by path. Yields the list of requested paths, which grows as requests arrive."""
    requested: list[str] = []

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            requested.append(self.path)
            content = files.get(self.path, b"")
            self.send_response(200 if self.path in files else 404)
            self.send_header("Content-Length", str(len(content)))
            self.end_headers()
            with contextlib.suppress(ConnectionError):
                self.wfile.write(content)

        def log_message(self, format: str, *args: Any) -> None:
            pass

    with http.server.ThreadingHTTPServer((HOST, port), Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        try:
            yield requested
        finally:
            server.shutdown()
