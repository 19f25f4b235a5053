"""The cluster that all jobs share, and the web server with their images."""

import hashlib
from itertools import count

from model.disks import image
from model.server import serve
from tests.testbed.web import Response

from .cluster import JobCluster
from .media import BUILDS

IMAGES = {f"/{name}.raw": image(build) for name, build in BUILDS.items()}
CHECKSUMS = {path: hashlib.sha256(data).hexdigest() for path, data in IMAGES.items()}


class RamdiskCluster(JobCluster):
    """Its conductors serve a deploy ISO for virtual media."""

    def launch(self) -> None:
        ramdisk = self.dir / "ramdisk"
        ramdisk.mkdir()
        for name in "vmlinuz", "initramfs.zst", "cmdline":
            (ramdisk / name).write_text("unused")
        # The conductor replaces this placeholder with a machine's settings and boot token.
        placeholder = b"# bessemer: the network of this machine".ljust(8192, b"\n")
        (ramdisk / "bessemer-ramdisk.iso").write_bytes(bytes(1 << 16) + placeholder)
        super().launch()

    def config(self, service: str) -> dict[str, object]:
        config = super().config(service)
        if service in self.conductors:
            ramdisk = str(self.dir / "ramdisk")
            config["http"] = {"listen": self.address(f"{service}/http"), "ramdisk_dir": ramdisk, "insecure": True}
        return config


class Fleet(RamdiskCluster):
    def launch(self) -> None:
        self.numbers = count(1)
        self.origin = serve(self, _respond)
        super().launch()

    def source(self, name: str) -> tuple[str, str]:
        """Returns an image's URL and checksum. The server has only `old` and `new`."""
        path = f"/{name}.raw"
        return self.origin + path, CHECKSUMS.get(path, "f" * 64)


def _respond(_method: str, path: str, _body: bytes) -> Response:
    return Response(200, IMAGES[path]) if path in IMAGES else Response(404, b"")
