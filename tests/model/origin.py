"""The web server with the latest image, its checksum file, and the health checks of rollouts."""

import hashlib
import threading
from contextlib import ExitStack

from testbed.web import Response

from .disks import image
from .server import serve


class Origin:
    def __init__(self, owner: ExitStack) -> None:
        self.build = 1
        self.is_missing = False
        self.healthy: set[str] = set()
        self.has_stalled_request = False
        self.gate = threading.Event()
        self.proceed()
        self.url = serve(owner, self._respond)
        owner.callback(self.proceed)

    def publish(self) -> None:
        self.build += 1
        self.is_missing = False

    def proceed(self) -> None:
        self.gate.set()
        self.has_stalled_request = False

    def source(self, directory: str = "latest") -> tuple[str, str]:
        """Returns the URLs of the image and its checksum file. All directories are alike."""
        return f"{self.url}/{directory}/os.raw", f"{self.url}/{directory}/SHA256SUMS"

    def _respond(self, method: str, path: str, _body: bytes) -> Response:
        directory, _, name = path.rpartition("/")
        if directory == "/health":
            return Response(200 if name in self.healthy else 503, b"")
        if (method, name) == ("GET", "os.raw") and not self.gate.is_set():
            self.has_stalled_request = True
            self.gate.wait()
        if self.is_missing or name not in ("os.raw", "SHA256SUMS"):
            return Response(404, b"")
        data = image(self.build)
        return Response(200, data if name == "os.raw" else f"{hashlib.sha256(data).hexdigest()}  os.raw\n".encode())
