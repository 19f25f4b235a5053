"""What surrounds a cluster: firewalls before its listeners, and a web server with images."""

import hashlib
import shutil
import subprocess
from collections.abc import Mapping
from itertools import count

from tests.testbed.checks import check
from tests.testbed.cluster import CACHE, Cluster
from tests.testbed.web import Response

from ..model.disks import MIB, image
from ..model.ramdisk import boot_server
from ..model.server import serve
from .firewall import Firewall

TRANSFER_TIMEOUT_SECONDS = 5
# A conductor that serves boot files, and whose group has no nodes.
OTHER_CONDUCTOR = "conductor-2"

Result = subprocess.CompletedProcess[str]


class Room:
    """A server room. It starts the cluster behind its firewalls."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster, self.numbers = cluster, count(1)
        self.ramdisk_dir = cluster.dir / "ramdisk"
        # The conductor's listeners for BMCs and firmware. The second has a self-signed certificate.
        self.http_url = f"http://{cluster.address('conductor/http')}"
        self.https_url = cluster.url("conductor/https")
        self.other_http_url = f"http://{cluster.address(f'{OTHER_CONDUCTOR}/http')}"
        self.conductor_firewall = Firewall(cluster, cluster.port("conductor"))
        self.cache_firewall = Firewall(cluster, cluster.port(f"{CACHE}/http"))
        self._files: dict[str, Response] = {}
        self._origin = serve(cluster, lambda _method, path, _body: self._files.get(path, Response(404, b"")))
        self.good_image = self.image_options(image(1))
        self._start(cluster)

    def _start(self, cluster: Cluster) -> None:
        http = boot_server(cluster, "conductor", iso_bytes=MIB)
        (self.ramdisk_dir / "architecture").write_text("amd64")
        cluster.start_all(
            # On a busy host, a conductor can miss a lease of the default length.
            api={"conductor_lease_milliseconds": 30_000},
            cache={"advertised_url": f"https://{self.cache_firewall.address}"},
            conductor={
                "advertised_address": f"https://{self.conductor_firewall.address}",
                "http": http | {"https": {"listen": cluster.address("conductor/https")}},
                "logs": {"dir": str(cluster.dir / "operation-logs")},
                "power_sync": {"interval_seconds": 0},
                "sensors": {"interval_seconds": 0},
            },
        )
        # One row hides a file of the first conductor's ramdisk, so this one has a copy.
        copy = shutil.copytree(self.ramdisk_dir, cluster.dir / "other-ramdisk")
        other_http = http | {"listen": cluster.address(f"{OTHER_CONDUCTOR}/http"), "ramdisk_dir": str(copy)}
        cluster.conductors.append(OTHER_CONDUCTOR)
        cluster.start(OTHER_CONDUCTOR, conductor_group="other", http=other_http)
        timeout = f"agent.transfer_timeout_seconds={TRANSFER_TIMEOUT_SECONDS}"
        cluster.cli("cluster", "settings", timeout, "record_consoles=true")

    def publish(self, content: bytes, status: int = 200, name: str = "os.raw") -> str:
        """Returns a new URL. It has no words that an error could be taken to be about."""
        path = f"/{next(self.numbers)}/{name}"
        self._files[path] = Response(status, content)
        return self._origin + path

    def image_options(self, content: bytes, status: int = 200) -> dict[str, str]:
        return {"image": self.publish(content, status), "checksum": hashlib.sha256(content).hexdigest()}

    def attempt(self, *words: object, env: Mapping[str, str] = {}) -> Result:
        """Runs a command that may fail."""
        result = self.cluster.run("bessemer", *words, env=self.cluster.client_env | dict(env))
        check("Usage:" not in result.stderr, result.stderr)
        return result
