"""A minimal HTTP client and file server, on loopback only."""

import contextlib
import http.server
import ssl
import threading
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

from tests.testbed import web

HOST = web.LOOPBACK
X509_V_FLAG_NO_CHECK_TIME = 0x200000


def trust(ca_file: Path) -> ssl.SSLContext:
    """Ignores expiry: unlike the programs, this process does not run at the time of the freeze."""
    context = ssl.create_default_context(cafile=ca_file)
    context.verify_flags |= X509_V_FLAG_NO_CHECK_TIME
    return context


def request(port: int, method: str, path: str, body: object = None) -> web.Response:
    return web.request(method, f"http://{HOST}:{port}{path}", body)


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
