"""Manages instances on simulated machines with Nova's Ironic driver, and verifies the machines' disks and power."""

import gzip
import json
import random
import secrets
from xmlrpc.client import Fault

import pytest

from tests.testbed.checks import TIMEOUT, wait_until

from .disks import (
    MIB,
    SECTOR_BYTES,
    assert_config_drive,
    assert_deployed,
    file_system,
    named_partitions,
    read,
    whole_disk,
)
from .nova_client import VENDOR_DATA, start_nova

pytestmark = pytest.mark.full(shard=11)

PROPERTIES = {"cpu_arch": "x86_64", "local_gb": 4, "capabilities": "boot_mode:uefi"}
TRAIT = "CUSTOM_FAST"


@pytest.fixture(scope="module")
def nova(cluster, keystone, glance):
    """Bessemer authenticates with Keystone and is in the catalog. Nova has only the role `service`."""
    keystone.register("baremetal", cluster.rest_url)
    cluster.start_all(api={"rest_keystone": keystone.login("ironic")}, cache=glance.settings)
    return start_nova(cluster, keystone, "admin", "admin")


@pytest.fixture(scope="module")
def cloud(cluster, keystone, glance, nova):
    return Cloud(cluster, keystone.connect("ironic", "service").baremetal, glance, nova)


class Cloud:
    """Compares Nova's view of an instance with its node and its machine."""

    def __init__(self, cluster, baremetal, glance, nova):
        self.cluster, self.baremetal, self.glance, self.nova = cluster, baremetal, glance, nova

    def enrol(self):
        """Returns the id of a new available node. Automated cleaning is on, as by default."""
        node = self.baremetal.create_node(
            driver="fake-hardware",
            driver_info={"disk_bytes": str(4096 * MIB)},
            resource_class="baremetal.gold",
            properties=PROPERTIES,
        )
        self.baremetal.create_port(node_id=node.id, address=f"52:54:00:{secrets.token_bytes(3).hex(':')}")
        self.baremetal.set_node_traits(node, [TRAIT])
        for target in ("manage", "provide"):
            self.baremetal.set_node_provision_state(node, target, wait=True, timeout=TIMEOUT)
        return str(node.id)

    def spawn(self, image, *options):
        instance = self.nova.create(self.enrol(), self.glance.upload(image), *options)
        self.nova.spawn(instance)
        self.assert_running(instance, image)
        return instance

    def node(self, instance):
        return self.nova.describe(instance)["node"]

    def file(self, instance, name):
        return self.cluster.machine(self.node(instance)) / name

    def boots(self, instance):
        return self.file(instance, "console.log").read_text().count("booted from disk")

    def assert_power(self, instance, is_on):
        """Checks Nova's view and the machine itself without waiting, because the driver's calls are synchronous."""
        assert self.nova.power_state(instance, False) == ("running" if is_on else "shutdown")
        assert self.file(instance, "power").read_text() == ("on" if is_on else "off")

    def assert_running(self, instance, image):
        """Checks the power state, the root partition and the config drive. Returns the config drive's files."""
        self.assert_power(instance, True)
        disk = self.file(instance, "disk.img")
        assert_deployed(disk, image)
        return assert_config_drive(disk, self.nova.describe(instance)["config_drive"])

    def reserved(self, node_id):
        return self.nova.provider(node_id)["inventory"]["CUSTOM_BAREMETAL_GOLD"]["reserved"]

    def assert_released(self, instance):
        """Waits for cleaning, then checks that nothing of the instance remains and that Nova offers the node again."""
        self.baremetal.wait_for_nodes_provision_state([self.node(instance)], "available", timeout=TIMEOUT)
        node = self.baremetal.get_node(self.node(instance))
        assert (node.instance_id, node.instance_info) == (None, {}), node
        assert not self.nova.call("instance_exists", instance)
        assert self.reserved(self.node(instance)) == 0


def test_list_nodes_and_resources(cloud, nova):
    node_id = cloud.enrol()
    provider = nova.provider(node_id)
    assert provider["traits"] == [TRAIT], provider
    assert cloud.reserved(node_id) == 0
    resources = nova.call("get_available_resource", node_id)
    assert resources["resource_class"] == "baremetal.gold", resources
    assert resources["supported_instances"] == [["x86_64", "baremetal", "hvm"]], resources
    assert resources["stats"] == {"cpu_arch": "x86_64", "boot_mode": "uefi"}, resources
    cloud.baremetal.set_node_maintenance(node_id)
    assert cloud.reserved(node_id) == 1
    cloud.baremetal.delete_node(node_id)
    assert nova.call("is_node_deleted", node_id)
    assert node_id not in nova.call("get_available_nodes", True)


def test_spawn_with_config_drive(cloud, nova, glance, tmp_path):
    image = whole_disk(tmp_path, "spawn")
    user_data, injected = gzip.compress(b"#cloud-config\nhostname: one\n"), b"\x00\xff injected\n"
    instance = nova.create(cloud.enrol(), glance.upload(image), {}, user_data)
    nova.spawn(instance, [("/etc/injected", injected)])
    files = cloud.assert_running(instance, image)
    expected = nova.describe(instance)
    meta_data = json.loads(files["openstack/latest/meta_data.json"])
    assert (meta_data["uuid"], meta_data["public_keys"]) == (instance, {"key": expected["public_key"]}), meta_data
    assert files[f"openstack{meta_data['files'][0]['content_path']}"] == injected
    assert files["openstack/latest/user_data"] == files["ec2/latest/user-data"] == user_data
    assert json.loads(files["openstack/latest/vendor_data.json"]) == VENDOR_DATA
    network_data = json.loads(files["openstack/latest/network_data.json"])
    assert network_data["links"][0]["vif_id"] == expected["vif"], network_data
    assert network_data["networks"][0]["ip_address"] == expected["fixed_ip"], network_data
    assert cloud.reserved(cloud.node(instance)) == 1
    assert instance in nova.call("list_instance_uuids")
    assert nova.power_state(instance, True) == "running"


def test_spawn_with_largest_user_data(cloud, tmp_path):
    # Nova accepts 65,535 bytes of base64, and copies the user data into every version's directory.
    cloud.spawn(whole_disk(tmp_path, "large"), {}, random.Random(0).randbytes(49_149))


def test_spawn_with_capabilities_and_traits(cloud, tmp_path):
    extra_specs = {"capabilities:boot_mode": "uefi", f"trait:{TRAIT}": "required"}
    cloud.spawn(whole_disk(tmp_path, "extra-specs"), {"extra_specs": extra_specs})


def test_reboot_and_switch_power(cloud, nova, tmp_path):
    instance = cloud.spawn(whole_disk(tmp_path, "power"))
    for reboot_type in ("HARD", "SOFT"):
        boots = cloud.boots(instance)
        nova.reboot(instance, reboot_type)
        cloud.assert_power(instance, True)
        assert cloud.boots(instance) == boots + 1, reboot_type
    # With a timeout, Nova requests a soft power-off.
    for timeout in (0, 30):
        nova.call("power_off", instance, timeout)
        cloud.assert_power(instance, False)
        nova.power_on(instance)
        cloud.assert_power(instance, True)
    nova.call("trigger_crash_dump", instance)
    wait_until(lambda: "NMI" in cloud.file(instance, "console.log").read_text(), "the NMI")


def test_rebuild_with_new_image_and_config_drive(cloud, nova, glance, tmp_path):
    instance = cloud.spawn(whole_disk(tmp_path, "before-rebuild"))
    image = whole_disk(tmp_path, "after-rebuild")
    nova.update(instance, {"image_ref": glance.upload(image), "hostname": "rebuilt"})
    nova.rebuild(instance)
    files = cloud.assert_running(instance, image)
    assert json.loads(files["openstack/latest/meta_data.json"])["hostname"].startswith("rebuilt")


def test_rebuild_preserves_ephemeral_partition(cloud, nova, glance, tmp_path):
    before, after = file_system(tmp_path, "ephemeral-before"), file_system(tmp_path, "ephemeral-after")
    image_id = glance.upload(before, **glance.kernel_and_ramdisk)
    instance = nova.create(cloud.enrol(), image_id, {"ephemeral_gb": 1, "swap": 64})
    nova.spawn(instance)
    cloud.assert_running(instance, before)
    disk, marker = cloud.file(instance, "disk.img"), secrets.token_bytes(4096)
    with disk.open("r+b") as file:
        file.seek(named_partitions(disk)["ephemeral0"]["start"] * SECTOR_BYTES)
        file.write(marker)
    nova.update(instance, {"image_ref": glance.upload(after, **glance.kernel_and_ramdisk)})
    for preserve in (True, False):
        nova.rebuild(instance, preserve)
        cloud.assert_running(instance, after)
        is_preserved = read(disk, named_partitions(disk)["ephemeral0"], len(marker)) == marker
        assert is_preserved == preserve, f"preserve_ephemeral={preserve}"


def test_destroy_cleans_node_for_next_instance(cloud, nova, glance, tmp_path):
    instance = cloud.spawn(whole_disk(tmp_path, "first-tenant"))
    nova.destroy(instance)
    cloud.assert_released(instance)
    with cloud.file(instance, "disk.img").open("rb") as disk:
        assert disk.read(SECTOR_BYTES) == bytes(SECTOR_BYTES), "the partition table was not erased"
    image = whole_disk(tmp_path, "second-tenant")
    successor = nova.create(cloud.node(instance), glance.upload(image))
    nova.spawn(successor)
    cloud.assert_running(successor, image)


def test_reserve_refuses_second_instance(cloud, nova, glance, tmp_path):
    node_id, image_id = cloud.enrol(), glance.upload(whole_disk(tmp_path, "race"))
    first, second = nova.create(node_id, image_id), nova.create(node_id, image_id)
    with pytest.raises(Fault, match="InstanceDeployFailure"):
        nova.reserve_both(first, second)
    assert nova.call("instance_exists", first)
    nova.call("failed_spawn_cleanup", first)
    cloud.assert_released(first)


def test_spawn_releases_node_if_validation_fails(cloud, nova, glance, tmp_path):
    instance = nova.create(cloud.enrol(), glance.upload(whole_disk(tmp_path, "invalid")), {"swap": 64})
    with pytest.raises(Fault, match="ValidationError.*swap"):
        nova.spawn(instance)
    cloud.assert_released(instance)


def test_destroy_releases_node_after_failed_deployment(cloud, nova, glance, tmp_path):
    image_id = glance.upload(whole_disk(tmp_path, "corrupt", "raw"))
    glance.corrupt(image_id)
    instance = nova.create(cloud.enrol(), image_id)
    with pytest.raises(Fault, match="InstanceDeployFailure") as raised:
        nova.spawn(instance)
    assert cloud.baremetal.get_node(cloud.node(instance)).last_error in raised.value.faultString
    nova.destroy(instance)
    cloud.assert_released(instance)
