"""The cluster that all cases share, and the web server with their images."""

import hashlib
import shutil
import subprocess
from collections.abc import Mapping
from itertools import count
from pathlib import Path

from model.disks import MIB, image
from model.server import serve
from tests.testbed.checks import check
from tests.testbed.cluster import CACHE, Cluster
from tests.testbed.web import Response

from .firewall import Firewall

TRANSFER_TIMEOUT_SECONDS = 5
# A conductor that serves boot files, and whose group has no nodes.
OTHER_CONDUCTOR = "conductor-2"

Result = subprocess.CompletedProcess[str]


class Lab(Cluster):
    def __init__(self, directory: Path | None) -> None:
        super().__init__(directory=directory)
        self.numbers = count(1)
        self.ramdisk_dir = self.dir / "ramdisk"
        # The conductor's listeners for BMCs and firmware. The second has a self-signed certificate.
        self.http_url = f"http://{self.address('conductor/http')}"
        self.https_url = self.url("conductor/https")
        self.other_http_url = f"http://{self.address(f'{OTHER_CONDUCTOR}/http')}"
        self.conductor_firewall = Firewall(self, self.port("conductor"))
        self.cache_firewall = Firewall(self, self.port(f"{CACHE}/http"))
        self._files: dict[str, Response] = {}
        self._origin = serve(self, lambda _method, path, _body: self._files.get(path, Response(404, b"")))
        self.good_image = self.image_options(image(1))

    def launch(self) -> None:
        self._write_ramdisk()
        http = {"listen": self.address("conductor/http"), "insecure": True, "ramdisk_dir": str(self.ramdisk_dir)}
        self.start_all(
            # On a busy host, a conductor can miss a lease of the default length.
            api={"conductor_lease_milliseconds": 30_000},
            cache={"advertised_url": f"https://{self.cache_firewall.address}"},
            conductor={
                "advertised_address": f"https://{self.conductor_firewall.address}",
                "http": http | {"https": {"listen": self.address("conductor/https")}},
                "logs": {"dir": str(self.dir / "operation-logs")},
                "power_sync": {"interval_seconds": 0},
                "sensors": {"interval_seconds": 0},
            },
        )
        # One row hides a file of the first conductor's ramdisk, so this one has a copy.
        copy = shutil.copytree(self.ramdisk_dir, self.dir / "other-ramdisk")
        other_http = http | {"listen": self.address(f"{OTHER_CONDUCTOR}/http"), "ramdisk_dir": str(copy)}
        self.conductors.append(OTHER_CONDUCTOR)
        self.start(OTHER_CONDUCTOR, conductor_group="other", http=other_http)
        timeout = f"agent.transfer_timeout_seconds={TRANSFER_TIMEOUT_SECONDS}"
        self.cli("cluster", "settings", timeout, "record_consoles=true")

    def publish(self, content: bytes, status: int = 200, name: str = "os.raw") -> str:
        """Returns a new URL. It has no words that an error could be taken to be about."""
        path = f"/{next(self.numbers)}/{name}"
        self._files[path] = Response(status, content)
        return self._origin + path

    def image_options(self, content: bytes, status: int = 200) -> dict[str, str]:
        return {"image": self.publish(content, status), "checksum": hashlib.sha256(content).hexdigest()}

    def attempt(self, *words: object, env: Mapping[str, str] = {}) -> Result:
        """Runs a command that may fail."""
        result = self.run("bessemer", *words, env=self.client_env | dict(env))
        check("Usage:" not in result.stderr, result.stderr)
        return result

    def _write_ramdisk(self) -> None:
        self.ramdisk_dir.mkdir()
        (self.ramdisk_dir / "architecture").write_text("amd64")
        (self.ramdisk_dir / "cmdline").write_text("quiet")
        for name in "vmlinuz", "initramfs.zst":
            (self.ramdisk_dir / name).write_bytes(bytes(MIB // 16))
        # The conductor replaces this placeholder with a machine's settings and boot token.
        placeholder = b"# bessemer: the network of this machine".ljust(8192, b"\n")
        (self.ramdisk_dir / "bessemer-ramdisk.iso").write_bytes(bytes(MIB) + placeholder)
