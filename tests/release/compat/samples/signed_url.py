"""Generates signed-url.tar.zst: an image cache, a signing key and an image URL that a conductor has signed."""

import re
import secrets
import time
from pathlib import Path

from tests.testbed.checks import wait_until

from ..harness import clock, web
from ..harness.cluster import RECORDER, FrozenCluster, url
from ..harness.releases import write_json
from .common import IMAGE_SHA256, IMAGE_URL, MIB, origin


def generate(cluster: FrozenCluster, output: Path) -> None:
    key = cluster.write("url-key", secrets.token_hex(32) + "\n")
    # Logs and events mask signatures. The cache advertises a recording server, to which the agent then sends the URL.
    with origin(), web.serve(RECORDER, {}) as requested:
        # The cluster's time determines when the URL expires.
        future = clock.shifted("+100y")
        cluster.start("api", future)
        cluster.start("image-cache", url_key_files=[key], advertised_url=url(RECORDER))
        cluster.start("conductor", future, signed_urls={"key_file": key})
        disk = f"disk_bytes={32 * MIB}"
        options = ("--driver", "fake", "--driver-info", disk, "--automated-clean", "false")
        cluster.cli("node", "create", "--name", "signed", "--port", "52:54:00:00:02:01", *options)
        for verb in ("manage", "provide"):
            cluster.cli("node", verb, "signed", "--wait")
        cluster.cli("node", "deploy", "signed", "--image", IMAGE_URL, "--checksum", IMAGE_SHA256)
        wait_until(lambda: requested, "the agent to request the image")
    match = re.match(r"/v1/permits/\w+\.(\d+)\.\w+/images/\w+", requested[0])
    if not match or int(match[1]) < time.time() + 50 * 365 * 86400:
        raise RuntimeError(f"{requested[0]} is not a signed URL that lasts")
    cluster.stop("conductor", "image-cache")
    write_json(cluster.dir / "signed-url.json", {"path": match[0], "image_sha256": IMAGE_SHA256})
    cluster.pack(output / "signed-url.tar.zst", "cache", key, "signed-url.json.zst")
