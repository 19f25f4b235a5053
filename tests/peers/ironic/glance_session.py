"""Deploys Glance images to simulated machines with openstacksdk, and verifies their disks.

Runs under keystone.py and glance_server.py, which describe their servers in environment variables. Runs every check
even if one fails.
"""

# The OpenStack packages are not installed where mypy runs, and the older helpers have no annotations.
# mypy: disable-error-code="import-not-found, no-untyped-call"

import os
import re
import secrets
import time
import uuid
from functools import cached_property
from pathlib import Path
from typing import Any

import openstack
from disks import assert_deployed, named_partitions
from glance_images import MIB, SECTOR_BYTES, Image, file_system, upload, upload_kernel_and_ramdisk, whole_disk
from keystone_session import of_project
from tests.testbed.checks import TIMEOUT, run_checks
from tests.testbed.cluster import Cluster, Settings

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


class Site:
    """Clients for Keystone, Glance and Bessemer, and the operations that the checks share."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.home = home = cluster.dir
        self.admin = of_project("admin", os.environ["OS_PASSWORD"], "admin")
        self.password = secrets.token_hex(16)
        identity = self.admin.identity
        self.user = identity.create_user(name="ironic", password=self.password, domain_id="default")
        # Glance shows no images to `service` alone. It lets `admin` download even a deactivated image, so with this
        # role a refusal must come from Bessemer.
        for role in ("service", "admin"):
            identity.assign_project_role_to_user(identity.find_project("service"), self.user, identity.find_role(role))
        self.kernel_and_ramdisk = upload_kernel_and_ramdisk(self.admin, home)
        password_file = str(home / cluster.write("password", f"{self.password}\n"))
        self.login = {"auth_url": os.environ["OS_AUTH_URL"], "username": "ironic", "password_file": password_file}

    def start(self, api: Settings) -> None:
        """Starts the cluster with access to Glance."""
        key = self.cluster.write("temp-url-key", os.environ["SWIFT_TEMP_URL_KEY"] + "\n")
        swift = {
            "endpoint_url": os.environ["SWIFT_URL"],
            "account": os.environ["SWIFT_ACCOUNT"],
            "container": os.environ["SWIFT_CONTAINER"],
            "temp_url_key_file": str(self.home / key),
        }
        self.cluster.start_all(api, cache={"glance": {**self.login, "project_name": "service", "swift": swift}})

    @cached_property
    def bessemer(self) -> Any:
        return openstack.connect(
            auth_type="admin_token",
            auth={"endpoint": self.cluster.rest_url, "token": self.cluster.issue_token("ada")},
            cacert=str(self.cluster.ca_file),
            baremetal_api_version="1.115",
        )

    @property
    def baremetal(self) -> Any:
        """The bare metal client. The first access discovers API versions, so the API must be running by then."""
        return self.bessemer.baremetal

    def upload(self, image: Image, **properties: str) -> str:
        return upload(self.admin, image.file, image.disk_format, **properties)

    def node(self, instance_info: dict[str, str]) -> Any:
        """Returns a new available node with an empty disk."""
        node = self.baremetal.create_node(
            driver="fake-hardware", driver_info={"disk_bytes": str(4096 * MIB)}, provision_state="enroll"
        )
        self.baremetal.create_port(node_id=node.id, address=f"52:54:00:{secrets.token_bytes(3).hex(':')}")
        self.baremetal.update_node(node, is_automated_clean_enabled=False)
        for target in ("manage", "provide"):
            self.baremetal.set_node_provision_state(node, target, wait=True, timeout=TIMEOUT)
        return self.baremetal.update_node(node.id, instance_info=instance_info)

    def deploy(self, image: Image, instance_info: dict[str, str], config_drive: Any = None) -> dict[str, int]:
        """Deploys to a new node and compares its root partition with the image. Returns partition sizes by name."""
        node = self.node(instance_info)
        self.baremetal.validate_node(node, required=("boot", "deploy", "power"))
        self.baremetal.set_node_provision_state(
            node, "active", config_drive=config_drive, wait=True, timeout=TIMEOUT
        )
        stored = self.baremetal.get_node(node.id).instance_info
        assert stored["image_source"] == instance_info["image_source"], stored
        disk = self.cluster.machine(node.id) / "disk.img"
        assert_deployed(disk, image)
        return {name: entry["size"] * SECTOR_BYTES for name, entry in named_partitions(disk).items()}

    def assert_refused(self, instance_info: dict[str, str], *keywords: str) -> None:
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


def statuses(log_variable: str, path_pattern: str) -> list[int]:
    """Returns the status of each GET request in a server's log whose path matches the pattern."""
    log = Path(os.environ[log_variable]).read_text()
    return [int(status) for status in re.findall(rf'"GET {path_pattern} HTTP/[\d.]+" (\d+)', log)]


def glance_downloads(image_id: str) -> int:
    return sum(status in (200, 206) for status in statuses("GLANCE_LOG", f"/v2/images/{image_id}/file"))


def swift_downloads(image_id: str) -> int:
    return sum(status in (200, 206) for status in statuses("SWIFT_LOG", rf"\S+/{image_id}\?\S+"))


def deploy_whole_disk_by_uuid_and_url(site: Site) -> None:
    image = whole_disk(site.home, "whole-disk")
    image_id = site.upload(image)
    assert list(site.deploy(image, {"image_source": image_id})) == ["root"]
    downloads = glance_downloads(image_id)
    assert downloads > 0
    assert list(site.deploy(image, {"image_source": f"glance://{image_id}"})) == ["root"]
    assert glance_downloads(image_id) == downloads, "the cached image was downloaded again"


def deploy_whole_disk_like_nova(site: Site) -> None:
    image = whole_disk(site.home, "nova", "raw")
    instance_info = {**NOVA_INSTANCE_INFO, "image_source": site.upload(image)}
    sizes = site.deploy(image, instance_info, config_drive={"meta_data": {"hostname": "server-1"}})
    assert sizes == {"root": len(image.root)}, sizes


def deploy_partition_image_with_kernel_and_ramdisk(site: Site) -> None:
    image = file_system(site.home, "kernel-and-ramdisk")
    image_id = site.upload(image, **site.kernel_and_ramdisk)
    sizes = site.deploy(image, {**NOVA_INSTANCE_INFO, "image_source": image_id, "swap_mb": "64", "ephemeral_gb": "1"})
    assert list(sizes) == ["esp", "ephemeral0", "swap", "root"], sizes
    assert (sizes["ephemeral0"], sizes["swap"], sizes["root"]) == (1024 * MIB, 64 * MIB, 1024 * MIB), sizes


def deploy_partition_image_with_img_type(site: Site) -> None:
    image = file_system(site.home, "img-type-partition")
    sizes = site.deploy(image, {**NOVA_INSTANCE_INFO, "image_source": site.upload(image, img_type="partition")})
    assert list(sizes) == ["esp", "root"], sizes


def deploy_prefers_img_type_to_kernel_id(site: Site) -> None:
    image = whole_disk(site.home, "img-type-whole-disk")
    image_id = site.upload(image, img_type="whole-disk", **site.kernel_and_ramdisk)
    assert list(site.deploy(image, {"image_source": image_id})) == ["root"]


def deploy_with_http_source_uses_cache(site: Site) -> None:
    image = whole_disk(site.home, "http")
    image_id = site.upload(image)
    instance_info = {"image_source": image_id, "image_download_source": "http"}
    site.deploy(image, instance_info)
    downloads = glance_downloads(image_id)
    site.deploy(image, instance_info)
    assert glance_downloads(image_id) == downloads > 0, "the second deployment bypassed the cache"
    assert swift_downloads(image_id) == 0


def deploy_with_swift_source_uses_temporary_url(site: Site) -> None:
    image = whole_disk(site.home, "swift")
    image_id = site.upload(image)
    site.deploy(image, {"image_source": image_id, "image_download_source": "swift"})
    assert swift_downloads(image_id) > 0
    assert glance_downloads(image_id) == 0


def deploy_fails_if_data_differs_from_glance_hash(site: Site) -> None:
    image = whole_disk(site.home, "corrupt", "raw")
    image_id = site.upload(image)
    with (Path(os.environ["GLANCE_STORE"]) / image_id).open("r+b") as file:
        file.seek(MIB)
        file.write(bytes(SECTOR_BYTES))
    for source in ("local", "swift"):
        node = site.node({"image_source": image_id, "image_download_source": source})
        site.baremetal.set_node_provision_state(node, "active")
        site.baremetal.wait_for_nodes_provision_state(
            [node], "deploy failed", timeout=TIMEOUT, abort_on_failed_state=False
        )
        error = site.baremetal.get_node(node.id).last_error
        assert re.search(r"checksum|digest|sha-?512", error, re.IGNORECASE), f"{source}: {error}"


def deploy_refuses_whole_disk_with_swap_or_ephemeral(site: Site) -> None:
    image_id = site.upload(whole_disk(site.home, "no-layout"))
    for field in ("swap_mb", "ephemeral_gb"):
        site.assert_refused({**NOVA_INSTANCE_INFO, "image_source": image_id, field: "1"}, field, "whole")


def deploy_refuses_unknown_image(site: Site) -> None:
    image_id = str(uuid.uuid4())
    site.assert_refused({"image_source": image_id}, image_id)


def deploy_refuses_queued_image(site: Site) -> None:
    response = site.admin.image.post("/images", json={"name": "no-data", "visibility": "public"})
    site.assert_refused({"image_source": response.json()["id"]}, "queued")


def deploy_refuses_deactivated_image_even_if_cached(site: Site) -> None:
    image = whole_disk(site.home, "withdrawn")
    image_id = site.upload(image)
    site.deploy(image, {"image_source": image_id})
    site.admin.image.deactivate_image(image_id)
    site.assert_refused({"image_source": image_id}, "deactivated")


def deploy_renews_revoked_token(site: Site) -> None:
    before, after = whole_disk(site.home, "before-revocation"), whole_disk(site.home, "after-revocation")
    before_id, after_id = site.upload(before), site.upload(after)
    site.deploy(before, {"image_source": before_id})
    # Setting the password revokes all of the user's tokens, including any issued later in the same second.
    site.admin.identity.update_user(site.user.id, password=site.password)
    time.sleep(2)
    site.deploy(after, {"image_source": after_id})
    assert 401 in statuses("GLANCE_LOG", rf"/v2/images/{after_id}\S*"), "the image cache did not reuse its token"


CHECKS = [
    deploy_whole_disk_by_uuid_and_url,
    deploy_whole_disk_like_nova,
    deploy_partition_image_with_kernel_and_ramdisk,
    deploy_partition_image_with_img_type,
    deploy_prefers_img_type_to_kernel_id,
    deploy_with_http_source_uses_cache,
    deploy_with_swift_source_uses_temporary_url,
    deploy_fails_if_data_differs_from_glance_hash,
    deploy_refuses_whole_disk_with_swap_or_ephemeral,
    deploy_refuses_unknown_image,
    deploy_refuses_queued_image,
    deploy_refuses_deactivated_image_even_if_cached,
    deploy_renews_revoked_token,
]


def main() -> None:
    with Cluster() as cluster:
        site = Site(cluster)
        site.start({})
        run_checks(CHECKS, site)


if __name__ == "__main__":
    main()
