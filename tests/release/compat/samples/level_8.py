"""Generates level-8/: sealed config drives, a cache's `source-settings`, hand-overs and firmware rollouts.

The archive has the layout of level-7/.
"""

import json
import shlex
import time
from pathlib import Path

from ..harness.cluster import ORIGIN, FrozenCluster, url
from ..harness.releases import write_json
from ..harness.sealed import create_keys
from . import level_7
from .common import IMAGE_SHA256, IMAGE_URL, await_state, origin, stop_conductor
from .level_7 import BY_URL, INSTANCE_IMAGE
from .stored_data import AVAILABLE

# The origin acts as an object store with the public bucket `images`. No cache has this object.
OBJECT, OBJECT_PATH = "s3://images/other.raw", "/images/other.raw"

# By node: the texts in its config drive, which its deployment stores sealed.
SEALED = {
    "sealed": ["user-data-of-sealed", "meta-data-of-sealed", "192.0.2.11"],
    "sealed-by-rest": ["user-data-of-rest"],
    "sealed-ordered": ["user-data-of-ordered"],
}
NETWORK_DATA = {
    "links": [{"id": "l", "type": "phy", "ethernet_mac_address": "52:54:00:00:00:01"}],
    "networks": [
        {
            "id": "n",
            "network_id": "n",
            "type": "ipv4",
            "link": "l",
            "ip_address": "192.0.2.11",
            "netmask": "255.255.255.0",
            "routes": [],
        }
    ],
}

SETTINGS = (
    "automatic_lessee=true",
    "conductor_lease_milliseconds=60000",
    "firmware.baselines=CUSTOM_BASELINE",
    "projects.hardware=green:enroll",
    "projects.reserved_slots=1",
    f"projects.sources=red:{url(ORIGIN, '/')}",
    f"s3.endpoint={url(ORIGIN)}",
    "s3.region=frozen-1",
    "seal_config_drives=true",
)


class Sample(level_7.Sample):
    def add_site(self) -> None:
        self.add_callers()
        image = {"component": "BIOS", "version": "2.4", "url": url(ORIGIN, "/bios/2.4")}
        steps = json.dumps([{"step": "firmware.update", "args": {"settings": [image]}}])
        self.run(f"runbook create CUSTOM_BASELINE --steps {shlex.quote(steps)}")
        self.cluster.cli("cluster", "settings", *SETTINGS)
        self.run(f"image prepare {IMAGE_URL} --checksum {IMAGE_SHA256} --name tiny")
        self.cluster.wait_until((self.cluster.dir / "cache/source-settings").exists, "the cache to store its settings")

    def drive(self, text: str) -> str:
        """Returns the option for user data that has `text`."""
        return "--user-data " + self.cluster.write("user-data", f"#cloud-config\npassword: {text}\n")

    def deploy_by_rest(self, node: str, **order: object) -> None:
        self.cluster.request("PUT", f"/v1/nodes/{node}/states/provision", {"target": "active", **order})
        await_state(self.cluster, node, "active")

    def add_sealed_drives(self) -> None:
        self.nodes(f"{' '.join(SEALED)} spare", *AVAILABLE)
        user_data, meta_data, _ = SEALED["sealed"]
        network = self.cluster.write("network.json", json.dumps(NETWORK_DATA))
        self.run(f"node set sealed --network-data {network}")
        drive = f"{self.drive(user_data)} --meta-data admin_pass={meta_data} --node-network-data"
        self.verbs("sealed", f"deploy --image tiny {drive}")
        self.set_instance_info("sealed-by-rest", **INSTANCE_IMAGE)
        self.deploy_by_rest("sealed-by-rest", configdrive={"user_data": SEALED["sealed-by-rest"][0]})

    def add_tenants(self) -> None:
        """`green` owns the nodes. `blue` gets a system from `red`, and `red` an automatic lease."""
        self.nodes("kept-system", *AVAILABLE, options="--owner green --lessee red")
        self.deploy_as("red", "kept-system")
        with self.cluster.caller("red"):
            self.run("node set kept-system --extra note=of-red")
        self.run("node set kept-system --lessee blue --keep-system")
        self.nodes("auto-leased", *AVAILABLE, options="--owner green")
        self.set_instance_info("auto-leased", **INSTANCE_IMAGE, project_id="red")
        self.deploy_by_rest("auto-leased")

    def add_firmware_rollout(self) -> None:
        """Leaves a rollout with an updated node, a skipped one, and one that waits for its release."""
        names = "flashed skipped waiting"
        self.nodes(names, *AVAILABLE, options="--trait CUSTOM_BASELINE --extra rack=a")
        self.run(f"firmware refresh {names}")
        options = "--runbook CUSTOM_BASELINE --max-per extra.rack=1 --wait-for-release --name bios"
        for node in names.split():
            self.await_operations(node)
        self.run(f"rollout apply {names} {options}")
        self.run("rollout skip bios skipped --reason busy")
        self.run("rollout release bios flashed")
        self.cluster.wait_until(lambda: turns(self.cluster)["flashed"] == "succeeded", "the first update")

    def add_unfinished(self) -> None:
        """Stops the conductor, so that only a later one opens this drive."""
        stop_conductor(self.cluster)
        self.run(f"node deploy sealed-ordered {BY_URL} {self.drive(SEALED['sealed-ordered'][0])}")


def turns(cluster: FrozenCluster) -> dict[str, str]:
    return {node["name"]: node["state"] for node in cluster.json("rollout", "status", "bios")["status"]["nodes"]}


def firmware(cluster: FrozenCluster) -> dict[str, object]:
    return {"status": cluster.json("firmware", "status"), "rollouts": cluster.json("rollout", "list")}


def generate(plain: FrozenCluster, output: Path) -> None:
    target = output / "level-8"
    with FrozenCluster(plain.programs, is_sealed=True) as cluster, origin():
        create_keys(cluster)
        for service in ("api", "image-cache", "conductor"):
            cluster.start(service)
        sample = Sample(cluster)
        sample.add_site()
        sample.add_sealed_drives()
        sample.add_tenants()
        sample.add_firmware_rollout()
        sample.add_unfinished()
        cluster.stop("image-cache")
        write_json(target / "firmware.json", firmware(cluster))
        tip = sample.save(target)
        write_json(target / "facts.json", {"tip": tip, "time": time.time(), "sealed": SEALED})
        cluster.pack(target / "data.tar.zst", *level_7.KEYS, *level_7.DATA)
