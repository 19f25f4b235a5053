"""A real Glance (file store, SQLite) and Swift's temporary URL middleware, on loopback."""

import random
import re
import secrets
from pathlib import Path

from tests.testbed import web
from tests.testbed.cluster import Cluster
from tests.testbed.processes import output

from . import environments
from .disks import MIB, SECTOR_BYTES, Image
from .keystone_server import Keystone, serve_wsgi

CONFIG = """
[DEFAULT]
enabled_backends = local:file
worker_self_reference_url = {url}
[database]
connection = sqlite:///{home}/glance.sqlite
[glance_store]
default_backend = local
[local]
filesystem_store_datadir = {home}/images
[os_glance_staging_store]
filesystem_store_datadir = {home}/staging
[os_glance_tasks_store]
filesystem_store_datadir = {home}/tasks
[oslo_concurrency]
lock_path = {home}/lock
[paste_deploy]
flavor = keystone
config_file = {prefix}/etc/glance/glance-api-paste.ini
{middleware}
# Validate every request, so that a revoked token is rejected immediately.
token_cache_time = -1
"""


class Glance:
    """`settings` gives an image cache access to it, as Keystone's user `ironic`."""

    def __init__(self, cluster: Cluster, keystone: Keystone) -> None:
        self._cluster, self._store = cluster, cluster.dir / "images"
        programs, url = environments.glance(), f"http://{cluster.address('glance')}"
        keystone.add_user("glance", "service", "service")
        keystone.register("image", url)
        text = CONFIG.format(
            home=cluster.dir, url=url, prefix=programs.parent, middleware=keystone.middleware("glance")
        )
        config = cluster.write("glance-api.conf", text)
        output(cluster.run(programs / "glance-manage", "--config-file", config, "db", "sync"))
        serve_wsgi(cluster, "glance", programs, cluster.port("glance"))
        self.api = keystone.connect("admin", "admin").image
        # Glance shows no images to `service` alone. It lets `admin` download even a deactivated image, so with this
        # role a refusal must come from Bessemer.
        keystone.add_user("ironic", "service", "service", "admin")
        swift = self._start_swift(programs, f"AUTH_{keystone.projects['service']}")
        self.settings = {"glance": {**keystone.login("ironic"), "project_name": "service", "swift": swift}}
        # The image properties that refer to placeholders for a kernel and a ramdisk.
        self.kernel_and_ramdisk = {}
        for name, disk_format in ("kernel", "aki"), ("ramdisk", "ari"):
            file = cluster.dir / f"{name}.{disk_format}"
            file.write_bytes(random.Random(name).randbytes(4096))
            self.kernel_and_ramdisk[f"{name}_id"] = self.upload(Image(file, disk_format, b""))

    def _start_swift(self, programs: Path, account: str) -> dict[str, str]:
        cluster, key = self._cluster, secrets.token_hex(16)
        env = {"SWIFT_ACCOUNT": account, "SWIFT_CONTAINER": "glance", "SWIFT_TEMP_URL_KEY": key}
        script, port = Path(__file__).with_name("swift_tempurl.py"), cluster.port("swift")
        cluster.serve("swift", [programs / "python", "-P", script, str(port), self._store], env)
        cluster.wait_until(lambda: web.is_listening(port), "Swift to listen")
        file, url = cluster.dir / cluster.write("temp-url-key", f"{key}\n"), f"http://{cluster.address('swift')}"
        return {"endpoint_url": url, "account": account, "container": "glance", "temp_url_key_file": str(file)}

    def upload(self, image: Image, **properties: str) -> str:
        """Creates an image and uploads its data, like `openstack image create --file`. Returns the image id."""
        created = self.api.create_image(
            image.file.stem,
            filename=str(image.file),
            disk_format=image.disk_format,
            container_format=image.disk_format if image.disk_format in ("aki", "ari") else "bare",
            visibility="public",
            allow_duplicates=True,
            **properties,
        )
        status = self.api.get_image(created.id).status
        assert status == "active", f"{image.file.name} is {status} after the upload"
        return str(created.id)

    def corrupt(self, image_id: str) -> None:
        with (self._store / image_id).open("r+b") as file:
            file.seek(MIB)
            file.write(bytes(SECTOR_BYTES))

    def statuses(self, server: str, path_pattern: str) -> list[int]:
        """Returns the status of each GET request in the log of `glance` or `swift` whose path matches the pattern."""
        return list(map(int, re.findall(rf'"GET {path_pattern} HTTP/[\d.]+" (\d+)', self._cluster.log(server))))

    def downloads(self, image_id: str) -> int:
        return sum(status in (200, 206) for status in self.statuses("glance", f"/v2/images/{image_id}/file"))

    def swift_downloads(self, image_id: str) -> int:
        return sum(status in (200, 206) for status in self.statuses("swift", rf"\S+/{image_id}\?\S+"))
