"""The image cache accepts an image URL that the conductor of an earlier release has signed."""

import hashlib

import pytest

from .checks import for_releases
from .harness import web
from .harness.cluster import IMAGES
from .harness.releases import RELEASES, read_json

pytestmark = [pytest.mark.gate, pytest.mark.parallel, for_releases(*RELEASES)]


def test_serve_frozen_url_and_reject_altered_one(cluster, frozen):
    cluster.unpack(frozen / "signed-url.tar.zst")
    cluster.start("image-cache", url_key_files=["url-key"])
    sample = read_json(cluster.dir / "signed-url.json")

    response = web.request(IMAGES, "GET", f"{sample['path']}/raw")
    assert response.status == 200, response.body[:300]
    assert hashlib.sha256(response.body).hexdigest() == sample["image_sha256"]

    deployment, expiry, rest = sample["path"].split(".")
    assert web.request(IMAGES, "GET", f"{deployment}.{int(expiry) + 1}.{rest}/raw").status == 403
