"""The image cache accepts an image URL that the conductor of an earlier release has signed."""

import hashlib

from harness import web
from harness.cluster import IMAGES, Cluster
from harness.releases import ReleaseCase, read_json


class SignedUrl(ReleaseCase):
    def test_serve_frozen_url_and_reject_altered_one(self):
        cluster = self.enterContext(Cluster())
        cluster.unpack(self.frozen / "signed-url.tar.zst")
        cluster.start("image-cache", url_key_files=["url-key"])
        sample = read_json(cluster.dir / "signed-url.json")

        response = web.request(IMAGES, "GET", f"{sample['path']}/raw")
        self.assertEqual(response.status, 200, response.body[:300])
        self.assertEqual(hashlib.sha256(response.body).hexdigest(), sample["image_sha256"])

        deployment, expiry, rest = sample["path"].split(".")
        self.assertEqual(web.request(IMAGES, "GET", f"{deployment}.{int(expiry) + 1}.{rest}/raw").status, 403)
