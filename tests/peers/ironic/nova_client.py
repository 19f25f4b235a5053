"""Starts nova_compute.py, which hosts Nova's Ironic driver in Nova's environment."""

import json
from pathlib import Path
from typing import Any
from xmlrpc.client import ServerProxy

from tests.testbed import web
from tests.testbed.cluster import Cluster

from . import environments
from .keystone_server import Keystone

VENDOR_DATA = {"cloud-init": "#cloud-config\nntp: {enabled: true}\n"}

CONFIG = """
[DEFAULT]
host = compute-1
state_path = {home}/nova
flat_injected = true
default_ephemeral_format = ext4
[api]
vendordata_jsonfile_path = {home}/vendor_data.json
[ironic]
{login}
api_retry_interval = 1
cafile = {ca_file}
"""


def start_nova(cluster: Cluster, keystone: Keystone, user: str, project: str) -> Any:
    """Returns a proxy of `Compute`, whose instances belong to `user`. It raises Nova's exceptions as `Fault`."""
    keystone.add_user("nova", "service", "service")
    cluster.write("vendor_data.json", json.dumps(VENDOR_DATA))
    cluster.write("nova.conf", CONFIG.format(home=cluster.dir, login=keystone.options("nova"), ca_file=cluster.ca_file))
    owner = {"auth_url": keystone.url, "username": user, "password": keystone.password, "project_name": project}
    owner |= {"user_domain_name": "Default", "project_domain_name": "Default"}
    script, port = Path(__file__).with_name("nova_compute.py"), web.reserve_port(cluster)
    cluster.serve("nova", [environments.nova() / "python", "-P", script, str(port), json.dumps(owner)])
    cluster.wait_until(lambda: web.is_listening(port), "Nova to listen")
    return ServerProxy(f"http://{web.LOOPBACK}:{port}", allow_none=True, use_builtin_types=True)
