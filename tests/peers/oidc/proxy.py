"""A reverse proxy that terminates TLS for the provider, and records token requests."""

import json
import ssl
import threading
from collections.abc import Mapping
from contextlib import ExitStack, closing
from dataclasses import dataclass
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl

from tests.testbed.web import LOOPBACK


@dataclass(frozen=True)
class TokenRequest:
    authorization: str | None
    form: dict[str, str]
    # Empty if the provider has refused the request.
    id_token: str


class Proxy:
    def __init__(self, owner: ExitStack, upstream_port: int, tls: Mapping[str, str]) -> None:
        self.token_requests: list[TokenRequest] = []
        record = self.token_requests.append

        class Handler(BaseHTTPRequestHandler):
            def do_GET(self) -> None:
                body = self.rfile.read(int(self.headers["Content-Length"] or 0))
                with closing(HTTPConnection(LOOPBACK, upstream_port, timeout=60)) as upstream:
                    upstream.request(self.command, self.path, body, dict(self.headers))
                    response = upstream.getresponse()
                    content = response.read()
                if self.path.endswith("/token"):
                    form = dict(parse_qsl(body.decode(), keep_blank_values=True))
                    token = json.loads(content)["id_token"] if response.status == 200 else ""
                    record(TokenRequest(self.headers["Authorization"], form, token))
                self.send_response_only(response.status)
                for name, value in response.getheaders():
                    if name.lower() != "connection":
                        self.send_header(name, value)
                self.end_headers()
                self.wfile.write(content)

            do_POST = do_PUT = do_GET

        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(tls["certificate_file"], tls["key_file"])
        server = owner.enter_context(ThreadingHTTPServer((LOOPBACK, 0), Handler))
        server.socket = context.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
        threading.Thread(target=server.serve_forever, args=[0.05], daemon=True).start()
        owner.callback(server.shutdown)
        self.url = f"https://{LOOPBACK}:{server.server_port}"
