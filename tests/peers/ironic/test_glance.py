"""Deploys images of a real Glance to simulated machines with openstacksdk, and verifies their disks."""

import re
import secrets
import time
import uuid

import openstack
import pytest

from tests.testbed.checks import TIMEOUT

from .disks import MIB, SECTOR_BYTES, assert_deployed, file_system, named_partitions, whole_disk

pytestmark = pytest.mark.full(shard=11)

# The fields that Nova's Ironic driver sets for a flavor without swap or ephemeral storage. Numbers are strings.
NOVA_INSTANCE_INFO = {
    "root_gb": "1",
    "swap_mb": "0",
    "local_gb": "4",
    "memory_mb": "4096",
    "vcpus": "2",
    "display_name": "server-1",
    "nova_host_id": "compute-1",
}


class Operator:
    """An administrator who deploys with openstacksdk."""

    def __init__(self, cluster):
        self.cluster = cluster
        auth = {"endpoint": cluster.rest_url, "token": cluster.issue_token("ada")}
        self.baremetal = openstack.connect(
            auth_type="admin_token", auth=auth, cacert=str(cluster.ca_file), baremetal_api_version="1.115"
        ).baremetal

    def node(self, instance_info):
        """Returns a new available node with an empty disk."""
        node = self.baremetal.create_node(
            driver="fake-hardware", driver_info={"disk_bytes": str(4096 * MIB)}, provision_state="enroll"
        )
        self.baremetal.create_port(node_id=node.id, address=f"52:54:00:{secrets.token_bytes(3).hex(':')}")
        self.baremetal.update_node(node, is_automated_clean_enabled=False)
        for target in ("manage", "provide"):
            self.baremetal.set_node_provision_state(node, target, wait=True, timeout=TIMEOUT)
        return self.baremetal.update_node(node.id, instance_info=instance_info)

    def deploy(self, image, instance_info, config_drive=None):
        """Deploys to a new node and compares its root partition with the image. Returns partition sizes by name."""
        node = self.node(instance_info)
        self.baremetal.validate_node(node, required=("boot", "deploy", "power"))
        self.baremetal.set_node_provision_state(node, "active", config_drive=config_drive, wait=True, timeout=TIMEOUT)
        stored = self.baremetal.get_node(node.id).instance_info
        assert stored["image_source"] == instance_info["image_source"], stored
        disk = self.cluster.machine(node.id) / "disk.img"
        assert_deployed(disk, image)
        return {name: entry["size"] * SECTOR_BYTES for name, entry in named_partitions(disk).items()}

    def assert_refused(self, instance_info, *keywords):
        """Checks that validation and the provision request both fail, with one of `keywords` in the message."""
        node = self.node(instance_info)
        validation = self.baremetal.validate_node(node, required=None)["deploy"]
        assert validation.result is False, f"validation accepted {instance_info}"
        response = self.baremetal.put(f"/nodes/{node.id}/states/provision", json={"target": "active"})
        assert response.status_code == 400, f"{instance_info}: {response.status_code} {response.text}"
        for message in (validation.reason, response.text):
            assert any(keyword in message for keyword in keywords), f"none of {keywords} is in: {message}"
        state = self.baremetal.get_node(node.id).provision_state
        assert state == "available", state


@pytest.fixture(scope="module")
def operator(cluster, glance):
    cluster.start_all(cache=glance.settings)
    return Operator(cluster)


def test_deploy_whole_disk_by_uuid_and_url(operator, glance, tmp_path):
    image = whole_disk(tmp_path, "whole-disk")
    image_id = glance.upload(image)
    assert list(operator.deploy(image, {"image_source": image_id})) == ["root"]
    downloads = glance.downloads(image_id)
    assert downloads > 0
    assert list(operator.deploy(image, {"image_source": f"glance://{image_id}"})) == ["root"]
    assert glance.downloads(image_id) == downloads, "the cached image was downloaded again"


def test_deploy_whole_disk_like_nova(operator, glance, tmp_path):
    image = whole_disk(tmp_path, "nova", "raw")
    instance_info = {**NOVA_INSTANCE_INFO, "image_source": glance.upload(image)}
    sizes = operator.deploy(image, instance_info, config_drive={"meta_data": {"hostname": "server-1"}})
    assert sizes == {"root": len(image.root)}, sizes


def test_deploy_partition_image_with_kernel_and_ramdisk(operator, glance, tmp_path):
    image = file_system(tmp_path, "kernel-and-ramdisk")
    image_id = glance.upload(image, **glance.kernel_and_ramdisk)
    sizes = operator.deploy(
        image, {**NOVA_INSTANCE_INFO, "image_source": image_id, "swap_mb": "64", "ephemeral_gb": "1"}
    )
    assert list(sizes) == ["esp", "ephemeral0", "swap", "root"], sizes
    assert (sizes["ephemeral0"], sizes["swap"], sizes["root"]) == (1024 * MIB, 64 * MIB, 1024 * MIB), sizes


def test_deploy_partition_image_with_img_type(operator, glance, tmp_path):
    image = file_system(tmp_path, "img-type-partition")
    sizes = operator.deploy(image, {**NOVA_INSTANCE_INFO, "image_source": glance.upload(image, img_type="partition")})
    assert list(sizes) == ["esp", "root"], sizes


def test_deploy_prefers_img_type_to_kernel_id(operator, glance, tmp_path):
    image = whole_disk(tmp_path, "img-type-whole-disk")
    image_id = glance.upload(image, img_type="whole-disk", **glance.kernel_and_ramdisk)
    assert list(operator.deploy(image, {"image_source": image_id})) == ["root"]


def test_deploy_with_http_source_uses_cache(operator, glance, tmp_path):
    image = whole_disk(tmp_path, "http")
    image_id = glance.upload(image)
    instance_info = {"image_source": image_id, "image_download_source": "http"}
    operator.deploy(image, instance_info)
    downloads = glance.downloads(image_id)
    operator.deploy(image, instance_info)
    assert glance.downloads(image_id) == downloads > 0, "the second deployment bypassed the cache"
    assert glance.swift_downloads(image_id) == 0


def test_deploy_with_swift_source_uses_temporary_url(operator, glance, tmp_path):
    image = whole_disk(tmp_path, "swift")
    image_id = glance.upload(image)
    operator.deploy(image, {"image_source": image_id, "image_download_source": "swift"})
    assert glance.swift_downloads(image_id) > 0
    assert glance.downloads(image_id) == 0


def test_deploy_fails_if_data_differs_from_glance_hash(operator, glance, tmp_path):
    image = whole_disk(tmp_path, "corrupt", "raw")
    image_id = glance.upload(image)
    glance.corrupt(image_id)
    for source in ("local", "swift"):
        node = operator.node({"image_source": image_id, "image_download_source": source})
        operator.baremetal.set_node_provision_state(node, "active")
        operator.baremetal.wait_for_nodes_provision_state(
            [node], "deploy failed", timeout=TIMEOUT, abort_on_failed_state=False
        )
        error = operator.baremetal.get_node(node.id).last_error
        assert re.search(r"checksum|digest|sha-?512", error, re.IGNORECASE), f"{source}: {error}"


def test_deploy_refuses_whole_disk_with_swap_or_ephemeral(operator, glance, tmp_path):
    image_id = glance.upload(whole_disk(tmp_path, "no-layout"))
    for field in ("swap_mb", "ephemeral_gb"):
        operator.assert_refused({**NOVA_INSTANCE_INFO, "image_source": image_id, field: "1"}, field, "whole")


def test_deploy_refuses_unknown_image(operator):
    image_id = str(uuid.uuid4())
    operator.assert_refused({"image_source": image_id}, image_id)


def test_deploy_refuses_queued_image(operator, glance):
    response = glance.api.post("/images", json={"name": "no-data", "visibility": "public"})
    operator.assert_refused({"image_source": response.json()["id"]}, "queued")


def test_deploy_refuses_deactivated_image_even_if_cached(operator, glance, tmp_path):
    image = whole_disk(tmp_path, "withdrawn")
    image_id = glance.upload(image)
    operator.deploy(image, {"image_source": image_id})
    glance.api.deactivate_image(image_id)
    operator.assert_refused({"image_source": image_id}, "deactivated")


def test_deploy_renews_revoked_token(operator, glance, keystone, tmp_path):
    before, after = whole_disk(tmp_path, "before-revocation"), whole_disk(tmp_path, "after-revocation")
    before_id, after_id = glance.upload(before), glance.upload(after)
    operator.deploy(before, {"image_source": before_id})
    # Setting the password revokes all of the user's tokens, including any issued later in the same second.
    keystone.admin.identity.update_user(keystone.users["ironic"], password=keystone.password)
    time.sleep(2)
    operator.deploy(after, {"image_source": after_id})
    assert 401 in glance.statuses("glance", rf"/v2/images/{after_id}\S*"), "the image cache did not reuse its token"
