"""Manages instances on simulated machines with Nova's Ironic driver, and verifies the machines' disks and power.

Runs under keystone.py and glance_server.py. Runs every check even if one fails.
"""

# The OpenStack packages are not installed where mypy runs, and the older helpers have no annotations.
# mypy: disable-error-code="import-not-found, no-untyped-call"

import gzip
import json
import os
import random
import secrets
from collections.abc import Callable
from pathlib import Path
from typing import Any

from nova_compute import FIXED_IP, PUBLIC_KEY, VENDOR_DATA, Compute

# nova_compute initialises Nova, so it comes first.
# isort: split
from disks import assert_config_drive, assert_deployed, named_partitions, read
from glance_images import MIB, SECTOR_BYTES, Image, file_system, whole_disk
from glance_session import Site
from keystone_session import of_project
from nova import exception
from nova.compute import power_state
from tests.testbed.checks import TIMEOUT, run_checks, wait_until
from tests.testbed.cluster import Cluster

PROPERTIES = {"cpu_arch": "x86_64", "local_gb": 4, "capabilities": "boot_mode:uefi"}
TRAIT = "CUSTOM_FAST"


class Cloud(Site):
    """A site in which Bessemer authenticates with Keystone and is in the catalog, and Nova has only `service`."""

    def __init__(self, cluster: Cluster) -> None:
        super().__init__(cluster)
        identity = self.admin.identity
        service = identity.create_service(type="baremetal", name="bessemer")
        for interface in ("public", "internal"):
            identity.create_endpoint(
                service_id=service.id, interface=interface, region_id="RegionOne", url=cluster.rest_url
            )
        password = secrets.token_hex(16)
        user = identity.create_user(name="nova", password=password, domain_id="default")
        identity.assign_project_role_to_user(identity.find_project("service"), user, identity.find_role("service"))
        self.bessemer = of_project("ironic", self.password, "service")
        self.bessemer.session.verify = str(cluster.ca_file)
        self.compute = Compute(self.home, password, self.admin, cluster.ca_file)
        self.driver = self.compute.driver

    def enrol(self) -> str:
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

    def spawn(self, image: Image, **flavor: Any) -> Any:
        instance = self.compute.instance(self.enrol(), self.upload(image), **flavor)
        self.compute.spawn(instance)
        self.assert_running(instance, image)
        return instance

    def file(self, instance: Any, name: str) -> Path:
        return self.cluster.machine(instance.node) / name

    def boots(self, instance: Any) -> int:
        return self.file(instance, "console.log").read_text().count("booted from disk")

    def assert_power(self, instance: Any, is_on: bool) -> None:
        """Checks Nova's view and the machine itself without waiting, because the driver's calls are synchronous."""
        state = self.driver.get_info(instance, use_cache=False).state
        assert state == (power_state.RUNNING if is_on else power_state.SHUTDOWN), state
        assert self.file(instance, "power").read_text() == ("on" if is_on else "off")

    def assert_running(self, instance: Any, image: Image) -> dict[str, bytes]:
        """Checks the power state, the root partition and the config drive. Returns the config drive's files."""
        self.assert_power(instance, True)
        disk = self.file(instance, "disk.img")
        assert_deployed(disk, image)
        return assert_config_drive(disk, self.compute.config_drives[instance.uuid])

    def reserved(self, node_id: str) -> int:
        return int(self.compute.provider(node_id).inventory["CUSTOM_BAREMETAL_GOLD"]["reserved"])

    def assert_released(self, instance: Any) -> None:
        """Waits for cleaning, then checks that nothing of the instance remains and that Nova offers the node again."""
        self.baremetal.wait_for_nodes_provision_state([instance.node], "available", timeout=TIMEOUT)
        node = self.baremetal.get_node(instance.node)
        assert (node.instance_id, node.instance_info) == (None, {}), node
        assert not self.driver.instance_exists(instance)
        assert self.reserved(instance.node) == 0


def raised(error_type: type[Exception], call: Callable[[], None]) -> str:
    """Returns the message of the error that the call must raise."""
    try:
        call()
    except error_type as error:
        return str(error)
    raise AssertionError(f"{error_type.__name__} was not raised")


def list_nodes_and_resources(cloud: Cloud) -> None:
    node_id = cloud.enrol()
    provider = cloud.compute.provider(node_id)
    assert provider.traits == {TRAIT}, provider
    assert cloud.reserved(node_id) == 0
    resources = cloud.driver.get_available_resource(node_id)
    assert resources["resource_class"] == "baremetal.gold", resources
    assert resources["supported_instances"] == [("x86_64", "baremetal", "hvm")], resources
    assert resources["stats"] == {"cpu_arch": "x86_64", "boot_mode": "uefi"}, resources
    cloud.baremetal.set_node_maintenance(node_id)
    assert cloud.reserved(node_id) == 1
    cloud.baremetal.delete_node(node_id)
    assert cloud.driver.is_node_deleted(node_id)
    assert node_id not in cloud.driver.get_available_nodes(refresh=True)


def spawn_with_config_drive(cloud: Cloud) -> None:
    image = whole_disk(cloud.home, "spawn")
    user_data, injected = gzip.compress(b"#cloud-config\nhostname: one\n"), b"\x00\xff injected\n"
    instance = cloud.compute.instance(cloud.enrol(), cloud.upload(image), user_data)
    cloud.compute.spawn(instance, [("/etc/injected", injected)])
    files = cloud.assert_running(instance, image)
    meta_data = json.loads(files["openstack/latest/meta_data.json"])
    assert (meta_data["uuid"], meta_data["public_keys"]) == (instance.uuid, {"key": PUBLIC_KEY}), meta_data
    assert files[f"openstack{meta_data['files'][0]['content_path']}"] == injected
    assert files["openstack/latest/user_data"] == files["ec2/latest/user-data"] == user_data
    assert json.loads(files["openstack/latest/vendor_data.json"]) == VENDOR_DATA
    network_data = json.loads(files["openstack/latest/network_data.json"])
    assert network_data["links"][0]["vif_id"] == instance.get_network_info()[0]["id"], network_data
    assert network_data["networks"][0]["ip_address"] == FIXED_IP, network_data
    assert cloud.reserved(instance.node) == 1
    assert instance.uuid in cloud.driver.list_instance_uuids()
    assert cloud.driver.get_info(instance).state == power_state.RUNNING


def spawn_with_largest_user_data(cloud: Cloud) -> None:
    # Nova accepts 65,535 bytes of base64, and copies the user data into every version's directory.
    cloud.spawn(whole_disk(cloud.home, "large"), user_data=random.Random(0).randbytes(49_149))


def spawn_with_capabilities_and_traits(cloud: Cloud) -> None:
    extra_specs = {"capabilities:boot_mode": "uefi", f"trait:{TRAIT}": "required"}
    cloud.spawn(whole_disk(cloud.home, "extra-specs"), extra_specs=extra_specs)


def reboot_and_switch_power(cloud: Cloud) -> None:
    instance = cloud.spawn(whole_disk(cloud.home, "power"))
    context, vifs = cloud.compute.context, instance.get_network_info()
    for reboot_type in ("HARD", "SOFT"):
        boots = cloud.boots(instance)
        cloud.driver.reboot(context, instance, vifs, reboot_type)
        cloud.assert_power(instance, True)
        assert cloud.boots(instance) == boots + 1, reboot_type
    # With a timeout, Nova requests a soft power-off.
    for timeout in (0, 30):
        cloud.driver.power_off(instance, timeout)
        cloud.assert_power(instance, False)
        cloud.driver.power_on(context, instance, vifs)
        cloud.assert_power(instance, True)
    cloud.driver.trigger_crash_dump(instance)
    wait_until(lambda: "NMI" in cloud.file(instance, "console.log").read_text(), "the NMI")


def rebuild_with_new_image_and_config_drive(cloud: Cloud) -> None:
    instance = cloud.spawn(whole_disk(cloud.home, "before-rebuild"))
    image = whole_disk(cloud.home, "after-rebuild")
    instance.image_ref, instance.hostname = cloud.upload(image), "rebuilt"
    cloud.compute.rebuild(instance)
    files = cloud.assert_running(instance, image)
    assert json.loads(files["openstack/latest/meta_data.json"])["hostname"].startswith("rebuilt")


def rebuild_preserves_ephemeral_partition(cloud: Cloud) -> None:
    before, after = file_system(cloud.home, "ephemeral-before"), file_system(cloud.home, "ephemeral-after")
    image_id = cloud.upload(before, **cloud.kernel_and_ramdisk)
    instance = cloud.compute.instance(cloud.enrol(), image_id, ephemeral_gb=1, swap=64)
    cloud.compute.spawn(instance)
    cloud.assert_running(instance, before)
    disk, marker = cloud.file(instance, "disk.img"), secrets.token_bytes(4096)
    with disk.open("r+b") as file:
        file.seek(named_partitions(disk)["ephemeral0"]["start"] * SECTOR_BYTES)
        file.write(marker)
    instance.image_ref = cloud.upload(after, **cloud.kernel_and_ramdisk)
    for preserve in (True, False):
        cloud.compute.rebuild(instance, preserve_ephemeral=preserve)
        cloud.assert_running(instance, after)
        is_preserved = read(disk, named_partitions(disk)["ephemeral0"], len(marker)) == marker
        assert is_preserved == preserve, f"preserve_ephemeral={preserve}"


def destroy_cleans_node_for_next_instance(cloud: Cloud) -> None:
    instance = cloud.spawn(whole_disk(cloud.home, "first-tenant"))
    cloud.compute.destroy(instance)
    cloud.assert_released(instance)
    with cloud.file(instance, "disk.img").open("rb") as disk:
        assert disk.read(SECTOR_BYTES) == bytes(SECTOR_BYTES), "the partition table was not erased"
    image = whole_disk(cloud.home, "second-tenant")
    successor = cloud.compute.instance(instance.node, cloud.upload(image))
    cloud.compute.spawn(successor)
    cloud.assert_running(successor, image)


def reserve_refuses_second_instance(cloud: Cloud) -> None:
    node_id, image_id = cloud.enrol(), cloud.upload(whole_disk(cloud.home, "race"))
    first, second = cloud.compute.instance(node_id, image_id), cloud.compute.instance(node_id, image_id)
    # The second build read the node before the first reserved it, so only the API can detect the conflict.
    stale = cloud.driver._get_node(node_id)
    cloud.driver.prepare_for_spawn(first)
    raised(exception.InstanceDeployFailure, lambda: cloud.driver._set_instance_id(stale, second))
    assert cloud.driver.instance_exists(first)
    cloud.driver.failed_spawn_cleanup(first)
    cloud.assert_released(first)


def spawn_releases_node_if_validation_fails(cloud: Cloud) -> None:
    instance = cloud.compute.instance(cloud.enrol(), cloud.upload(whole_disk(cloud.home, "invalid")), swap=64)
    message = raised(exception.ValidationError, lambda: cloud.compute.spawn(instance))
    assert "swap" in message, message
    cloud.assert_released(instance)


def destroy_releases_node_after_failed_deployment(cloud: Cloud) -> None:
    image_id = cloud.upload(whole_disk(cloud.home, "corrupt", "raw"))
    with (Path(os.environ["GLANCE_STORE"]) / image_id).open("r+b") as file:
        file.seek(MIB)
        file.write(bytes(SECTOR_BYTES))
    instance = cloud.compute.instance(cloud.enrol(), image_id)
    message = raised(exception.InstanceDeployFailure, lambda: cloud.compute.spawn(instance))
    assert cloud.baremetal.get_node(instance.node).last_error in message, message
    cloud.compute.destroy(instance)
    cloud.assert_released(instance)


CHECKS = [
    list_nodes_and_resources,
    spawn_with_config_drive,
    spawn_with_largest_user_data,
    spawn_with_capabilities_and_traits,
    reboot_and_switch_power,
    rebuild_with_new_image_and_config_drive,
    rebuild_preserves_ephemeral_partition,
    destroy_cleans_node_for_next_instance,
    reserve_refuses_second_instance,
    spawn_releases_node_if_validation_fails,
    destroy_releases_node_after_failed_deployment,
]


def main() -> None:
    with Cluster() as cluster:
        cloud = Cloud(cluster)
        cloud.start({"rest_keystone": cloud.login})
        run_checks(CHECKS, cloud)


if __name__ == "__main__":
    main()
