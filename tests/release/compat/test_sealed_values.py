"""Public values that 0.3.0 has sealed are read as they were given."""

from harness.releases import ReleaseCase, read_json
from harness.sealed import SealedCluster


class SealedPublicValues(ReleaseCase):
    releases = ("37c133d1",)

    def setUp(self):
        self.cluster = self.enterContext(SealedCluster())
        self.cluster.open_sample(self.frozen / "level-7")
        self.given = read_json(self.frozen / "level-7/facts.json")["sealed"]

    def test_deployment_gets_the_authorized_keys(self):
        self.cluster.start("api", data_dir="snapshot")
        self.cluster.start("image-cache")
        self.cluster.request("PUT", "/v1/nodes/bootc/states/provision", {"target": "active"})
        spec = self.cluster.json("node", "show", "bootc")["status"]["deployment"]["spec"]
        self.assertEqual(spec["bootc"]["authorized_keys"].strip(), self.given["bootc_authorized_keys"].strip())

    def test_rotation_stores_them_in_the_clear(self):
        cluster = self.cluster
        cluster.write("secret-keys", cluster.cli("secrets", "key") + (cluster.dir / "secret-keys").read_text())
        cluster.start("api", data_dir="snapshot")
        cluster.cli("secrets", "rotate")
        shown = cluster.request("GET", "/v1/nodes/bootc")["instance_info"]
        shown |= cluster.request("GET", "/v1/nodes/ansible")["driver_info"]
        self.assertEqual({key: shown[key] for key in self.given}, self.given)
