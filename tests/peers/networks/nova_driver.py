"""Has Nova's Ironic driver spawn or destroy one instance. Runs in Nova's environment, with tests/peers/ironic importable.

    nova_driver.py spawn|destroy JOB

JOB is a JSON object with the node's id, the Neutron port, the image, and the files with the
users' password and the cluster's authority.
"""

# Nova is not installed where mypy runs.
# mypy: disable-error-code="import-not-found"

import json
import os
import sys
from pathlib import Path
from typing import Any
from unittest import mock

from nova_compute import Compute

# nova_compute initialises Nova, so it comes first.
# isort: split
import openstack
from nova import objects

INSTANCE_ID = "5d1f0c7e-3b0a-4c57-9a52-6f4f4f0b7a11"


def main() -> None:
    action, job = sys.argv[1], json.loads(sys.argv[2])
    password = Path(job["password_file"]).read_text().strip()
    domains: dict[str, Any] = {"user_domain_name": "Default", "project_domain_name": "Default"}
    tenant = openstack.connect(
        auth_url=os.environ["OS_AUTH_URL"], username="red", password=password, project_name="red", **domains
    )
    compute = Compute(Path.cwd(), password, tenant, Path(job["ca_file"]))
    instance = compute.instance(job["node"], job["image_url"])
    instance.uuid = INSTANCE_ID
    port = job["port"]
    (vif,) = instance.get_network_info()
    vif["id"], vif["address"], vif["network"]["id"] = port["id"], port["mac_address"], port["network_id"]
    if action == "destroy":
        compute.destroy(instance)
        return
    # Without Glance, the image's id is its URL, which needs a checksum.
    checksum = {"op": "add", "path": "/instance_info/image_checksum", "value": job["image_checksum"]}
    compute.driver.ironic_connection.patch_node(job["node"], [checksum])
    image = objects.ImageMeta.from_dict({"id": job["image_url"], "disk_format": "raw", "properties": {}})
    with mock.patch.object(compute, "image_meta", return_value=image):
        compute.spawn(instance)


if __name__ == "__main__":
    main()
