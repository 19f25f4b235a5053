"""Manages simulated machines with Ansible's `openstack.cloud` modules, as Bifrost does, and verifies their disks.

Each module runs as an ad hoc Ansible task, so that the disks can be checked between tasks.
"""

import base64
import functools
import gzip
import hashlib
import json
import secrets
import uuid
from dataclasses import dataclass, field

import openstack
import pytest

from tests.cluster.model.server import serve
from tests.testbed.checks import TIMEOUT, wait_until
from tests.testbed.processes import run
from tests.testbed.web import Response

from . import environments
from .disks import MIB, SECTOR_BYTES, assert_config_drive, assert_deployed, file_system, named_partitions, whole_disk

pytestmark = pytest.mark.full(shard=10)

DISK_GB = 16


def mac_address():
    return f"52:54:00:{secrets.token_bytes(3).hex(':')}"


@dataclass(frozen=True)
class Host:
    """An entry of a Bifrost inventory."""

    name: str
    uuid: str = field(default_factory=lambda: str(uuid.uuid4()))
    nics: list[dict[str, str]] = field(default_factory=lambda: [{"mac": mac_address()}, {"mac": mac_address()}])


class Bifrost:
    """The module calls of Bifrost's roles, and its HTTP server for images and config drives."""

    def __init__(self, cluster):
        self.cluster = cluster
        self.files = cluster.dir / "httpboot"
        self.files.mkdir()
        self.files_url = serve(
            cluster, lambda _method, path, _body: Response(200, (self.files / path[1:]).read_bytes())
        )

    @functools.cached_property
    def login(self):
        auth = {"endpoint": self.cluster.rest_url, "token": self.cluster.issue_token("bifrost")}
        return {"auth_type": "admin_token", "auth": auth}

    def module(self, module, **arguments):
        """Runs one module of the collection and returns its result. Fails if the module fails."""
        arguments |= {**self.login, "ca_cert": str(self.cluster.ca_file)}
        environment = {
            "LC_ALL": "C.UTF-8",
            "ANSIBLE_HOME": str(self.cluster.dir / "ansible"),
            "ANSIBLE_REMOTE_TMP": str(self.cluster.dir / "ansible/remote"),
            "ANSIBLE_LOAD_CALLBACK_PLUGINS": "true",
            "ANSIBLE_STDOUT_CALLBACK": "ansible.posix.json",
        }
        options = "--module-name", f"openstack.cloud.{module}", "--args", json.dumps(arguments)
        process = self.cluster.run(environments.ansible() / "ansible", "localhost", *options, env=environment)
        assert process.returncode == 0, f"{module} failed:\n{process.stdout}{process.stderr}"
        return dict(json.loads(process.stdout)["plays"][0]["tasks"][0]["hosts"]["localhost"])

    def node(self, host):
        return dict(self.module("baremetal_node_info", node=host.name)["baremetal_nodes"][0])

    def addresses(self, host):
        return {port["address"] for port in self.module("baremetal_port_info", node=host.uuid)["baremetal_ports"]}

    def wait_for_state(self, host, state):
        def is_reached():
            node = self.node(host)
            assert not node["provision_state"].endswith("failed"), node["last_error"]
            return bool(node["provision_state"] == state)

        wait_until(is_reached, f"state {state} of {host.name}")

    def enrol(self, host):
        return self.module(
            "baremetal_node",
            state="present",
            driver="fake-hardware",
            uuid=host.uuid,
            name=host.name,
            nics=host.nics,
            properties={"cpu_arch": "x86_64", "ram": "4096", "disk_size": str(DISK_GB), "cpus": "2"},
            driver_info={"disk_bytes": str(DISK_GB * 1024 * MIB)},
        )

    def available_host(self, name):
        host = Host(name)
        assert self.enrol(host)["changed"]
        self.wait_for_state(host, "available")
        return host

    def config_drive(self, host, user_data):
        """Publishes a config drive with Bifrost's layout and encoding. Returns its URL and the ISO."""
        meta_data = {
            "uuid": host.uuid,
            "name": host.name,
            "hostname": host.name,
            "availability_zone": "",
            "meta": {},
            "public_keys": {"mykey": "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIPlaceholder test"},
            "files": [{"path": "/etc/network/interfaces", "content_path": "/content/0000"}],
        }
        links = [{"id": nic["mac"], "type": "phy", "ethernet_mac_address": nic["mac"]} for nic in host.nics]
        networks = [{"id": f"ipv4-dhcp-{link['id']}", "link": link["id"], "type": "ipv4_dhcp"} for link in links]
        documents = {
            "meta_data.json": json.dumps(meta_data, indent=4),
            "network_data.json": json.dumps({"links": links, "networks": networks, "services": []}, indent=4),
            "user_data": user_data,
        }
        files = {f"{version}/{name}": text for version in ("2015-10-15", "latest") for name, text in documents.items()}
        files["content/0000"] = "auto eth0\niface eth0 inet dhcp\n"
        tree, iso = self.cluster.dir / f"{host.uuid}.tree", self.cluster.dir / f"{host.uuid}.iso"
        for name, text in files.items():
            path = tree / "openstack" / name
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(text)
        run("genisoimage", "-quiet", "-R", "-V", "config-2", "-o", iso, tree)
        # Despite its name, the file is base64 text.
        name = f"configdrive-{host.uuid}.iso.gz"
        (self.files / name).write_bytes(base64.encodebytes(gzip.compress(iso.read_bytes())))
        return f"{self.files_url}/{name}", iso.read_bytes()

    def deploy(self, host, image, algorithm, wait, **instance_info):
        """Deploys the image with a new config drive, and checks both on the disk."""
        url, iso = self.config_drive(host, f"#cloud-config\n# {image.file.name}\n")
        instance_info["image_source"] = f"{self.files_url}/{image.file.name}"
        instance_info["image_checksum"] = hashlib.new(algorithm, image.file.read_bytes()).hexdigest()
        arguments = {"uuid": host.uuid, "config_drive": url, "instance_info": instance_info, "timeout": TIMEOUT}
        assert self.module("baremetal_node_action", state="present", wait=wait, **arguments)["changed"]
        if not wait:
            self.wait_for_state(host, "active")
        assert_deployed(self.disk(host), image)
        assert_config_drive(self.disk(host), iso)
        assert not self.module("baremetal_node_action", state="present", **arguments)["changed"]

    def undeploy(self, host, wait):
        self.module(
            "baremetal_node_action", state="absent", uuid=host.uuid, name=host.name, instance_info="{}", wait=wait
        )
        self.wait_for_state(host, "available")
        with self.disk(host).open("rb") as disk:
            assert disk.read(SECTOR_BYTES) == bytes(SECTOR_BYTES), "the partition table was not erased"

    def delete(self, host):
        return self.module(
            "baremetal_node",
            state="absent",
            driver="",
            uuid=host.uuid,
            name=host.name,
            nics=host.nics,
            driver_info="{}",
        )

    def disk(self, host):
        return self.cluster.machine(host.uuid) / "disk.img"


@pytest.fixture(scope="module")
def bifrost(cluster, disk_tools):
    bifrost = Bifrost(cluster)
    cluster.start_all(api={"rest_configdrive_urls": [f"{bifrost.files_url}/"]})
    return bifrost


def test_enrol_and_delete_are_idempotent(bifrost):
    # Bifrost's example inventory uses UUIDs without version or variant bits.
    host = Host("enrolled", uuid="00000000-0000-0000-0000-000000000002")
    node = bifrost.enrol(host)["node"]
    assert (node["id"], node["name"]) == (host.uuid, host.name), node
    bifrost.wait_for_state(host, "available")
    assert bifrost.addresses(host) == {nic["mac"] for nic in host.nics}
    assert not bifrost.enrol(host)["changed"]
    assert bifrost.delete(host)["changed"]
    assert not bifrost.delete(host)["changed"]


def test_create_update_and_delete_port(bifrost):
    host, address = bifrost.available_host("ports"), mac_address()
    port = {"node": host.uuid, "address": address, "is_pxe_enabled": False}
    assert bifrost.module("baremetal_port", **port)["changed"]
    assert not bifrost.module("baremetal_port", **port)["changed"]
    assert bifrost.module("baremetal_port", **port, extra={"rack": "r1"})["port"]["extra"] == {"rack": "r1"}
    assert [node["id"] for node in bifrost.module("baremetal_node_info", mac=address)["nodes"]] == [host.uuid]
    assert bifrost.module("baremetal_port", address=address, state="absent")["changed"]
    assert address not in bifrost.addresses(host)


def test_inspect_returns_node_to_available(bifrost):
    host = bifrost.available_host("inspected")
    node = bifrost.module("baremetal_inspect", uuid=host.uuid, name=host.name, timeout=TIMEOUT)["node"]
    assert node["provision_state"] == "available", node
    # Bifrost's own test requires these sections.
    connection = openstack.connect(**bifrost.login, cacert=str(bifrost.cluster.ca_file))
    inventory = connection.baremetal.get_node_inventory(host.uuid)["inventory"]
    missing = {"memory", "cpu", "bmc_address", "interfaces", "disks"} - inventory.keys()
    assert not missing, f"the inventory lacks {missing}"


def test_deploy_with_md5_then_redeploy_with_sha256(bifrost):
    host = bifrost.available_host("deployed")
    for algorithm, wait in [("md5", False), ("sha256", True)]:
        bifrost.deploy(host, whole_disk(bifrost.files, algorithm), algorithm, wait)
        bifrost.undeploy(host, wait)
    assert bifrost.delete(host)["changed"]


def test_deploy_partition_image(bifrost):
    host = bifrost.available_host("partitioned")
    bifrost.deploy(host, file_system(bifrost.files, "partition"), "sha256", True, image_type="partition", root_gb=10)
    assert named_partitions(bifrost.disk(host))["root"]["size"] * SECTOR_BYTES == 10 * 1024 * MIB
