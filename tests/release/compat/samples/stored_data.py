"""Generates data.tar.zst and expected/: a data directory with every kind of resource, with its backup, event export,
image cache, key ring and simulated machines.

In releases that take no snapshot at a stop, the snapshot has only a part of the resources.
"""

import hashlib
import itertools
import json
from pathlib import Path

from ..harness import outputs
from ..harness.cluster import FrozenCluster
from ..harness.releases import write_json
from .common import IMAGE, IMAGE_SHA256, IMAGE_URL, MIB, await_state, origin, stop_conductor

PASSWORDS = {"ipmi-old-key": "sample-password-one", "ipmi-new-key": "sample-password-two"}
AVAILABLE = ("manage", "provide")
ACTIVE = (*AVAILABLE, "deploy --image tiny")
WRONG_IMAGE = ("--image", IMAGE_URL, "--checksum", "0" * 64)
UPLOAD = IMAGE.replace(b"frozen", b"upload")


class Inventory:
    """Adds nodes and other resources to a cluster."""

    def __init__(self, cluster: FrozenCluster) -> None:
        self.cluster, self.cli = cluster, cluster.cli
        self._numbers = itertools.count(1)

    def node(self, name: str, *verbs: str, options: str = "") -> None:
        port = f"52:54:00:00:00:{next(self._numbers):02x}"
        hardware = ("--driver", "fake", "--driver-info", f"disk_bytes={32 * MIB}", "--port", port)
        self.cli("node", "create", "--name", name, "--resource-class", "gold", *hardware, *options.split())
        for verb in verbs:
            self.cli("node", *verb.split(), name, "--wait")

    def ipmi_node(self, name: str) -> None:
        port = 27949 + list(PASSWORDS).index(name)
        info = {"address": "127.0.0.1", "port": port, "username": name, "password": PASSWORDS[name]}
        options = [f"--driver-info=ipmi_{key}={value}" for key, value in info.items()]
        self.cli("node", "create", "--name", name, "--driver", "ipmi", *options)
        self.cli("node", "manage", name, "--wait")

    def add_resources(self) -> None:
        cli = self.cli
        cli("image", "prepare", IMAGE_URL, "--checksum", IMAGE_SHA256, "--name", "tiny")
        cli("image", "pin", "tiny")
        (self.cluster.dir / "upload.raw").write_bytes(UPLOAD)
        cli("image", "prepare", self.cluster.dir / "upload.raw", "--name", "uploaded")
        pause = json.dumps([{"step": "wait", "priority": 95, "args": {"seconds": 1}}])
        cli("deploy-template", "create", "CUSTOM_PAUSE", "--steps", pause)
        cli("runbook", "create", "CUSTOM_REBOOT", "--steps", '[{"step": "reboot"}]')
        cli("inspection-rule", "create", "tag", "--actions", '[{"op": "add-trait", "value": "CUSTOM_SEEN"}]')
        chassis = cli("chassis", "create", "--description", "rack 7", "-o", "name").strip()
        self.node("enroll-1", options=f"--chassis {chassis} --owner team-a --description größe --property cpus=8")
        cli("portgroup", "create", "enroll-1", "--name", "bond0", "--mode", "802.3ad")
        cli("port", "create", "enroll-1", "52:54:00:00:fe:01", "--portgroup", "bond0")
        cli("volume", "connector", "create", "enroll-1", "--type", "iqn", "--connector-id", "iqn.2026-01.org.example:a")
        target = ("--type", "iscsi", "--boot-index", 0, "--volume-id", "db", "--property", "auth_password=sample")
        cli("volume", "target", "create", "enroll-1", *target)

    def add_nodes(self, number: int) -> None:
        """Adds nodes in settled, failed and held states, an allocation and two rollouts."""
        cli, node = self.cli, self.node
        node(f"available-{number}", *AVAILABLE)
        node(f"staged-{number}", *AVAILABLE, "stage --image tiny")
        node(f"inspected-{number}", "manage", "inspect")
        node(f"active-{number}", *AVAILABLE, "deploy --image tiny --instance-trait CUSTOM_PAUSE --meta-data hostname=a")
        node(f"rescue-{number}", *ACTIVE, f"rescue --password-file {self.cluster.write('password', 'sample-rescue')}")
        node(f"deleted-{number}", "manage")
        cli("node", "delete", f"deleted-{number}")
        node(f"held-{number}", "manage")
        cli("node", "clean", f"held-{number}", "--plugin-steps", '[{"step": "hold"}]')
        await_state(self.cluster, f"held-{number}", "clean hold")
        node(f"maintenance-{number}", "manage", "clean --runbook CUSTOM_REBOOT", options="--trait CUSTOM_REBOOT")
        cli("node", "maintenance", "on", f"maintenance-{number}", "--reason", "new fan")
        node(f"allocated-{number}", *AVAILABLE, options="--trait CUSTOM_WEB")
        cli("allocation", "create", "--name", f"web-{number}", "--resource-class", "gold", "--trait", "CUSTOM_WEB")
        for name, image, status in ((f"rolled-{number}", ("--image", "tiny"), 0), (f"failed-{number}", WRONG_IMAGE, 1)):
            node(name, *AVAILABLE)
            cli("rollout", "apply", name, *image, "--name", name, "--wait", status=status)


def generate(cluster: FrozenCluster, output: Path) -> None:
    inventory = Inventory(cluster)
    old_key = cluster.cli("secrets", "key")
    cluster.write("secret-keys", old_key)
    with origin():
        for service in ("api", "image-cache", "conductor"):
            cluster.start(service)
        inventory.add_resources()
        inventory.ipmi_node("ipmi-old-key")
        inventory.add_nodes(1)
        past = {"node": "active-1", "revision": cluster.json("node", "history", "active-1")[-1]["revision"]}
        cluster.cli("node", "set", "active-1", "--protected", "true")

        cluster.cli("cluster", "snapshot")
        # A restart makes sure that both services use the new key.
        cluster.stop("conductor", "api")
        cluster.write("secret-keys", cluster.cli("secrets", "key") + old_key)
        for service in ("api", "conductor"):
            cluster.start(service)
        inventory.ipmi_node("ipmi-new-key")
        inventory.add_nodes(2)
        stop_conductor(cluster)

    cluster.cli("cluster", "backup", "cluster.backup")
    cluster.cli("event", "export", "events.jsonl")
    expected = outputs.collect(cluster)
    expected["node-at"] = cluster.json("node", "show", past["node"], "--at", past["revision"])
    images = cluster.json("image", "list")
    expected["image-list"] = [{key: image[key] for key in image if key != "last_used_at"} for image in images]
    expected["facts"] = {
        "tip": outputs.chain_tip(cluster),
        "image_bytes": len(IMAGE),
        "sha256": {"tiny": IMAGE_SHA256, "uploaded": hashlib.sha256(UPLOAD).hexdigest()},
        "upload": next(image["spec"]["source"] for image in images if image["name"] == "uploaded"),
        "passwords": PASSWORDS,
        "node_at": past,
    }
    for name, value in expected.items():
        write_json(output / "expected" / f"{name}.json", value)
    cluster.stop("api", "image-cache")
    names = ("member", "cache", "machines", "secret-keys", "cluster.backup", "events.jsonl")
    cluster.pack(output / "data.tar.zst", *names)
