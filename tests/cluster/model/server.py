"""An HTTP server on loopback, for the switch and the image origin."""

import threading
from collections.abc import Callable
from contextlib import ExitStack, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from tests.testbed.web import LOOPBACK, Response


def serve(owner: ExitStack, respond: Callable[[str, str, bytes], Response]) -> str:
    """Serves `respond(method, path, body)` until `owner` closes, and returns the URL."""

    class Handler(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"
        disable_nagle_algorithm = True

        def handle(self) -> None:
            # The test kills clients.
            with suppress(ConnectionError):
                super().handle()

        def do_GET(self) -> None:
            response = respond(self.command, self.path, self.rfile.read(int(self.headers["Content-Length"] or 0)))
            self.send_response(response.status)
            self.send_header("Content-Length", str(len(response.body)))
            self.end_headers()
            if self.command != "HEAD":
                self.wfile.write(response.body)

        do_HEAD = do_POST = do_PUT = do_PATCH = do_DELETE = do_GET

        def log_message(self, *_: object) -> None:
            pass

    server = owner.enter_context(ThreadingHTTPServer((LOOPBACK, 0), Handler))
    threading.Thread(target=server.serve_forever, args=[0.05], daemon=True).start()
    owner.callback(server.shutdown)
    return f"http://{LOOPBACK}:{server.server_port}"
