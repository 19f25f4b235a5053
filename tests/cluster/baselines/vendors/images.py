"""Firmware images, and the web server that has them. An image holds only its kind and its version."""

import threading
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from enum import StrEnum, auto
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from tests.testbed.redfish import Reply
from tests.testbed.web import LOOPBACK

# An image cache refuses text.
HEADER = bytes(range(256)) * 16


class Kind(StrEnum):
    BIOS = auto()
    BMC = auto()
    # A network card or a GPU.
    CARD = auto()
    # A card that an iDRAC writes while the system runs.
    SIDEBAND = auto()
    CPLD = auto()


@dataclass(frozen=True)
class Image:
    kind: Kind
    version: str

    @staticmethod
    def parse(content: bytes) -> "Image":
        """Raises `ValueError` for any other file."""
        kind, version = content.removeprefix(HEADER).decode().split()
        return Image(Kind(kind), version)


class Mirror:
    """Serves every image on loopback until `owner` closes."""

    def __init__(self, owner: ExitStack) -> None:
        server = owner.enter_context(ThreadingHTTPServer((LOOPBACK, 0), _Handler))
        threading.Thread(target=server.serve_forever, args=[0.05], daemon=True).start()
        owner.callback(server.shutdown)
        self._url = f"http://{LOOPBACK}:{server.server_port}"

    def url(self, image: Image) -> str:
        return f"{self._url}/{image.kind}/{image.version}.bin"

    def has(self, url: str) -> bool:
        return url.startswith(f"{self._url}/")


class _Handler(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        kind, _, version = self.path.removeprefix("/").removesuffix(".bin").partition("/")
        with suppress(ConnectionError):
            Reply(200, HEADER + f"{kind} {version}".encode(), {"Content-Type": "application/octet-stream"}).send(self)

    do_HEAD = do_GET

    def log_message(self, *_: object) -> None:
        pass
