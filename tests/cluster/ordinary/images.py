"""The web server with the images of the tables."""

import hashlib
from contextlib import ExitStack

from tests.testbed.web import Response

from ..model.disks import image
from ..model.server import serve
from .media import BUILDS


class Images:
    """It has only `old` and `new`."""

    def __init__(self, owner: ExitStack) -> None:
        files = {f"/{name}.raw": Response(200, image(build)) for name, build in BUILDS.items()}
        self._checksums = {path: hashlib.sha256(file.body).hexdigest() for path, file in files.items()}
        self.url = serve(owner, lambda _method, path, _body: files.get(path, Response(404, b"")))

    def source(self, name: str) -> tuple[str, str]:
        """Returns an image's URL and checksum."""
        path = f"/{name}.raw"
        return self.url + path, self._checksums.get(path, "f" * 64)
