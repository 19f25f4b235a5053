"""An HTTP server that acts as image server, container registry, Ironic and proxy."""

import hashlib
import json
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any
from urllib.parse import urlsplit

ADDRESS = "127.0.0.1:8000"
URL = f"http://{ADDRESS}"
OCI = "application/vnd.oci"


class Origin(ThreadingHTTPServer):
    """Serves content by path, whichever host and query the request has."""

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 8000), Handler)
        self.files: dict[str, tuple[bytes, str]] = {}
        threading.Thread(target=self.serve_forever, args=(0.05,), daemon=True).start()

    def put(self, path: str, content: bytes, media_type: str = "application/octet-stream") -> None:
        self.files[path] = content, media_type

    def put_json(self, path: str, value: object) -> None:
        self.put(path, json.dumps(value).encode(), "application/json")

    def push(self, repository: str, tag: str, image: bytes) -> None:
        """Points a registry tag at an artifact whose only layer is `image`."""

        def blob(content: bytes, media_type: str) -> dict[str, object]:
            self.put(f"/v2/{repository}/blobs/{_digest(content)}", content)
            return {"mediaType": media_type, "digest": _digest(content), "size": len(content)}

        media_type = f"{OCI}.image.manifest.v1+json"
        parts = {"config": blob(b"{}", f"{OCI}.empty.v1+json"), "layers": [blob(image, f"{OCI}.image.layer.v1.tar")]}
        manifest = json.dumps({"schemaVersion": 2, "mediaType": media_type, **parts}).encode()
        for reference in (tag, _digest(manifest)):
            self.put(f"/v2/{repository}/manifests/{reference}", manifest, media_type)


class Handler(BaseHTTPRequestHandler):
    server: Origin

    def do_GET(self) -> None:
        file = self.server.files.get(urlsplit(self.path).path)
        content, media_type = file or (b"", "text/plain")
        self.send_response(200 if file else 404)
        self.send_header("Content-Type", media_type)
        self.send_header("Content-Length", str(len(content)))
        self.end_headers()
        if self.command == "GET":
            self.wfile.write(content)

    do_HEAD = do_GET

    def log_message(self, format: str, *args: Any) -> None:
        pass


def _digest(content: bytes) -> str:
    return f"sha256:{hashlib.sha256(content).hexdigest()}"
