"""A stand-in for Keystone's token call. Tempest needs a token and a catalog even if the server checks neither."""

import http.server
import json
import threading


def serve(baremetal_url: str) -> str:
    """Issues a token for any credentials, on loopback, until the process exits. Returns the identity API's URL."""
    domain = {"id": "default", "name": "Default"}
    endpoint = {"id": "baremetal", "interface": "public", "region": "RegionOne", "url": baremetal_url}
    token = {
        "expires_at": "2999-01-01T00:00:00.000000Z",
        "user": {"id": "admin", "name": "admin", "domain": domain},
        "project": {"id": "admin", "name": "admin", "domain": domain},
        "roles": [{"id": "admin", "name": "admin"}],
        "catalog": [{"type": "baremetal", "name": "baremetal", "endpoints": [endpoint]}],
    }
    body = json.dumps({"token": token}).encode()

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            self.rfile.read(int(self.headers.get("Content-Length", 0)))
            self.send_response(201)
            self.send_header("X-Subject-Token", "unchecked")
            self.send_header("Content-Type", "application/json")
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        def log_message(self, format: str, *args: object) -> None:
            pass

    server = http.server.HTTPServer(("127.0.0.1", 0), Handler)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return f"http://127.0.0.1:{server.server_port}/v3"
