"""Serves a directory as one Swift container on loopback, behind Swift's real `tempurl` middleware.

    swift_tempurl.py PORT DIRECTORY

Reads `SWIFT_ACCOUNT`, `SWIFT_CONTAINER` and `SWIFT_TEMP_URL_KEY` from the environment. An object can be read only
through a temporary URL signed with HMAC-SHA256. Glance's file store and its Swift store both name an object after the
image id, so the file store's directory can stand in for the container.
"""

# Swift is not installed where mypy runs.
# mypy: disable-error-code="import-not-found"

import os
import socketserver
import sys
from pathlib import Path
from typing import Any
from wsgiref.simple_server import WSGIServer, make_server

from swift.common import swob
from swift.common.middleware import tempurl


class Server(socketserver.ThreadingMixIn, WSGIServer):
    daemon_threads = True


class Store:
    """A read-only WSGI replacement for Swift's proxy server."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.account = f"/v1/{os.environ['SWIFT_ACCOUNT']}"
        self.container = f"{self.account}/{os.environ['SWIFT_CONTAINER']}"

    def __call__(self, environ: dict[str, Any], start_response: Any) -> Any:
        return self.respond(swob.Request(environ))(environ, start_response)

    def respond(self, request: Any) -> Any:
        # The middleware reads the signing keys from the metadata of the account and the container.
        if request.environ.get("swift.source"):
            key = {"X-Account-Meta-Temp-URL-Key": os.environ["SWIFT_TEMP_URL_KEY"]}
            return swob.HTTPNoContent(headers=key if request.path == self.account else {})
        # The middleware sets this after it has verified the signature. It passes unsigned requests through.
        if request.environ.get("REMOTE_USER") != ".wsgi.tempurl":
            return swob.HTTPUnauthorized()
        container, _, name = request.path.rpartition("/")
        file = self.directory / name
        if container != self.container or not file.is_file():
            return swob.HTTPNotFound()
        return swob.Response(
            request=request, body=file.read_bytes(), content_type="application/octet-stream", conditional_response=True
        )


def main() -> None:
    middleware = tempurl.filter_factory({}, methods="GET HEAD", allowed_digests="sha256")
    make_server("127.0.0.1", int(sys.argv[1]), middleware(Store(Path(sys.argv[2]))), Server).serve_forever()


if __name__ == "__main__":
    main()
