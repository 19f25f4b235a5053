"""The one server that planted URLs name: it serves files, and is a Redfish BMC."""

import base64
import hashlib
import json
import threading
from contextlib import ExitStack, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from testbed.web import LOOPBACK

from .redfish import Redfish


def disk(name: str) -> bytes:
    """Returns a 1 MiB raw image with a partition table. Each name gives other content."""
    partition = b"\x80\0\0\0\x83\0\0\0" + (64).to_bytes(4, "little") + (1984).to_bytes(4, "little")
    boot_record = (b"\xeb\x63\x90".ljust(446, b"\0") + partition).ljust(510, b"\0") + b"\x55\xaa"
    return (boot_record.ljust(64 * 512, b"\0") + hashlib.sha256(name.encode()).digest()).ljust(1 << 20, b"\0")


def checksum(name: str) -> str:
    return hashlib.sha256(disk(name)).hexdigest()


class Origin:
    """`/files/NAME` is a disk image and `/sums/NAME` its checksum file.

    `/drop/...` closes the connection, a path in `redirects` redirects, and all else is 404.
    """

    def __init__(self, owner: ExitStack) -> None:
        self.redirects: dict[str, str] = {}
        self.redfish = Redfish()
        #: The `USER:PASSWORD` of every request.
        self.logins: set[str] = set()
        origin = self

        class Handler(BaseHTTPRequestHandler):
            def handle(self) -> None:
                with suppress(ConnectionError):
                    super().handle()

            def do_GET(self) -> None:
                sent = self.rfile.read(int(self.headers["Content-Length"] or 0))
                scheme, _, login = self.headers.get("Authorization", "").partition(" ")
                if scheme == "Basic":
                    origin.logins.add(base64.b64decode(login).decode())
                path = self.path.partition("?")[0].rstrip("/")
                if path.startswith("/drop/"):
                    return
                if self.command not in ("GET", "HEAD"):
                    self.send_response(204 if origin.redfish.change(path, json.loads(sent or "{}")) else 404)
                    self.end_headers()
                    return
                body, location = origin.content(path), origin.redirects.get(path)
                self.send_response(302 if location else 200 if body else 404)
                if location:
                    self.send_header("Location", location)
                self.send_header("Content-Length", str(len(body)))
                self.end_headers()
                if self.command != "HEAD":
                    self.wfile.write(body)

            do_HEAD = do_POST = do_PATCH = do_DELETE = do_GET

            def log_message(self, *_: object) -> None:
                pass

        server = owner.enter_context(ThreadingHTTPServer((LOOPBACK, 0), Handler))
        threading.Thread(target=server.serve_forever, args=[0.05], daemon=True).start()
        owner.callback(server.shutdown)
        self.address = f"{LOOPBACK}:{server.server_port}"

    def url(self, path: str, query: str = "", password: str = "") -> str:
        login = f"user:{password}@" if password else ""
        return f"http://{login}{self.address}{path}" + (f"?expires=1&sig={query}" if query else "")

    def content(self, path: str) -> bytes:
        name = path.rpartition("/")[2]
        if path.startswith("/files/"):
            return disk(name)
        if path.startswith("/sums/"):
            return f"{checksum(name)}  {name}\n".encode()
        resource = self.redfish.get(path)
        return json.dumps(resource).encode() if resource else b""
