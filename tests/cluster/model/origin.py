"""The web server with the latest image, its checksum file, and the health checks of rollouts."""

import hashlib
import re
import threading
from contextlib import ExitStack

from tests.testbed.web import Response

from .disks import image
from .oracle import Source
from .server import serve


class Origin:
    def __init__(self, owner: ExitStack) -> None:
        # The build in `latest`, and the newest of all.
        self.build = self.last_build = 1
        self.is_missing = False
        self.healthy: set[str] = set()
        self.has_stalled_request = False
        self.gate = threading.Event()
        self.proceed()
        self.url = serve(owner, self._respond)
        owner.callback(self.proceed)

    def publish(self) -> None:
        self.publish_aside()
        self.build, self.is_missing = self.last_build, False

    def publish_aside(self) -> None:
        """Adds a build that only its own directory has."""
        self.last_build += 1

    def proceed(self) -> None:
        self.gate.set()
        self.has_stalled_request = False

    def source(self, directory: str = "latest") -> Source:
        """`build-N` always has that build. All other directories are like `latest`."""
        return Source(f"{self.url}/{directory}/os.raw", f"{self.url}/{directory}/SHA256SUMS")

    def _respond(self, method: str, path: str, _body: bytes) -> Response:
        directory, _, name = path.rpartition("/")
        if directory == "/health":
            return Response(200 if name in self.healthy else 503, b"")
        if (method, name) == ("GET", "os.raw") and not self.gate.is_set():
            self.has_stalled_request = True
            self.gate.wait()
        pinned = re.fullmatch(r"/build-(\d+)", directory)
        if (self.is_missing and not pinned) or name not in ("os.raw", "SHA256SUMS"):
            return Response(404, b"")
        data = image(int(pinned[1]) if pinned else self.build)
        return Response(200, data if name == "os.raw" else f"{hashlib.sha256(data).hexdigest()}  os.raw\n".encode())
