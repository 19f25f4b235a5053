"""Hosts Nova's real `IronicDriver` and calls it in the order that Nova's compute manager does.

Only Nova's database and Neutron are stubbed. The driver authenticates with Keystone and finds Bessemer in the catalog.
"""

# Nova is not installed where mypy runs.
# mypy: disable-error-code="import-not-found"

import base64
import gzip
import json
import os
import secrets
import uuid
from pathlib import Path
from typing import Any
from unittest import mock

from nova import monkey_patch

# Nova must select its concurrency backend before its other modules are imported.
monkey_patch.patch(backend="threading")

from nova import config, context, objects  # noqa: E402
from nova.compute import provider_tree, task_states, vm_states  # noqa: E402
from nova.image import glance  # noqa: E402
from nova.network import model  # noqa: E402
from nova.virt.ironic.driver import IronicDriver  # noqa: E402
from oslo_log import log  # noqa: E402

HOST = "compute-1"
VENDOR_DATA = {"cloud-init": "#cloud-config\nntp: {enabled: true}\n"}
PUBLIC_KEY = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIPlaceholder test"
FIXED_IP = "192.0.2.10"

CONFIG = """
[DEFAULT]
host = {host}
log_file = {home}/nova.log
state_path = {home}/nova
flat_injected = true
default_ephemeral_format = ext4
[api]
vendordata_jsonfile_path = {home}/vendor_data.json
[ironic]
auth_type = password
auth_url = {auth_url}
username = nova
password = {password}
user_domain_name = Default
project_name = service
project_domain_name = Default
api_retry_interval = 1
cafile = {ca_file}
"""


def network_info() -> Any:
    """Returns one VIF with a fixed address, as Nova caches it after Neutron has created the port."""
    subnet = model.Subnet(
        cidr="192.0.2.0/24",
        gateway=model.IP(address="192.0.2.1", type="gateway"),
        dns=[model.IP(address="192.0.2.2", type="dns")],
        ips=[model.FixedIP(address=FIXED_IP)],
    )
    network = model.Network(id=str(uuid.uuid4()), label="tenant", subnets=[subnet], injected=True, mtu=1500)
    address = f"fa:16:3e:{secrets.token_bytes(3).hex(':')}"
    vif = model.VIF(id=str(uuid.uuid4()), address=address, network=network, type="other", vnic_type="baremetal")
    return model.NetworkInfo([vif])


class Compute:
    """One compute service. `config_drives` maps an instance's UUID to the last ISO that the driver built for it."""

    def __init__(self, home: Path, password: str, user: Any, ca_file: Path) -> None:
        """`password` is that of the service user `nova`. `user` is the connection of the instances' owner."""
        (home / "vendor_data.json").write_text(json.dumps(VENDOR_DATA))
        file = home / "nova.conf"
        auth_url = os.environ["OS_AUTH_URL"]
        file.write_text(CONFIG.format(host=HOST, home=home, auth_url=auth_url, password=password, ca_file=ca_file))
        objects.register_all()
        config.parse_args(["nova"], default_config_files=[str(file)], configure_db=False, init_rpc=False)
        log.setup(config.CONF, "nova")
        self.context = context.RequestContext(
            user.current_user_id, user.current_project_id, user_auth_plugin=user.session.auth, is_admin=False
        )
        self.instances: dict[str, Any] = {}
        self.config_drives: dict[str, bytes] = {}
        self.stub_database_and_neutron()
        self.driver = IronicDriver(None)
        self.record_config_drives()
        self.driver.init_host(HOST)

    def stub_database_and_neutron(self) -> None:
        for patch in [
            mock.patch.object(objects.Instance, "save"),
            mock.patch.object(objects.Instance, "refresh"),
            mock.patch.object(objects.Instance, "get_bdms", return_value=[]),
            mock.patch.object(objects.InstanceList, "get_uuids_by_host", side_effect=lambda *_: list(self.instances)),
            mock.patch.object(objects.ServiceList, "get_all_computes_by_hv_type", return_value=[]),
            mock.patch("nova.network.security_group_api.get_instance_security_groups", return_value=[]),
        ]:
            patch.start()

    def record_config_drives(self) -> None:
        generate = self.driver._generate_configdrive

        def record(request_context: Any, instance: Any, *arguments: Any, **named: Any) -> Any:
            encoded = generate(request_context, instance, *arguments, **named)
            self.config_drives[instance.uuid] = gzip.decompress(base64.b64decode(encoded))
            return encoded

        self.driver._generate_configdrive = record

    def instance(self, node_id: str, image_id: str, user_data: bytes = b"#cloud-config\n", **flavor: Any) -> Any:
        """Returns an instance that the scheduler has placed on the node. `flavor` overrides the flavor's fields."""
        sizes = {"vcpus": 2, "memory_mb": 4096, "root_gb": 1, "ephemeral_gb": 0, "swap": 0, "extra_specs": {}}
        number = len(self.instances) + 1
        key = objects.KeyPair(name="key", type="ssh", public_key=PUBLIC_KEY)
        instance = objects.Instance(
            self.context,
            id=number,
            uuid=str(uuid.uuid4()),
            display_name=f"Server {number}",
            hostname=f"server-{number}",
            host=HOST,
            node=node_id,
            user_id=self.context.user_id,
            project_id=self.context.project_id,
            image_ref=image_id,
            flavor=objects.Flavor(name="baremetal", flavorid="1", **{**sizes, **flavor}),
            vm_state=vm_states.BUILDING,
            task_state=task_states.SPAWNING,
            config_drive="True",
            user_data=base64.b64encode(user_data).decode(),
            key_name=key.name,
            key_data=key.public_key,
            keypairs=objects.KeyPairList(objects=[key]),
            metadata={"role": "test"},
            system_metadata={"owner_user_name": "admin", "owner_project_name": "admin"},
            info_cache=objects.InstanceInfoCache(network_info=network_info()),
            ec2_ids=objects.EC2Ids(instance_id=f"i-{number:08x}", ami_id="ami-1", kernel_id=None, ramdisk_id=None),
            availability_zone="nova",
            launch_index=0,
            reservation_id="r-1",
            root_device_name="/dev/sda",
            default_ephemeral_device=None,
            default_swap_device=None,
            device_metadata=None,
            numa_topology=None,
        )
        self.instances[instance.uuid] = instance
        return instance

    def image_meta(self, instance: Any) -> Any:
        return objects.ImageMeta.from_image_ref(self.context, glance.API(), instance.image_ref)

    def provider(self, node_id: str) -> Any:
        """Returns the inventory and the traits that the periodic resource update would send to Placement."""
        assert node_id in self.driver.get_available_nodes(refresh=True), f"Nova does not list node {node_id}"
        tree = provider_tree.ProviderTree()
        tree.new_root(node_id, node_id)
        self.driver.update_provider_tree(tree, node_id)
        return tree.data(node_id)

    def spawn(self, instance: Any, files: list[tuple[str, bytes]] | None = None) -> None:
        vifs = instance.get_network_info()
        self.driver.prepare_for_spawn(instance)
        self.driver.prepare_networks_before_block_device_mapping(instance, vifs)
        self.driver.spawn(self.context, instance, self.image_meta(instance), files, "admin-password", {}, vifs)
        instance.vm_state, instance.task_state = vm_states.ACTIVE, None

    def rebuild(self, instance: Any, preserve_ephemeral: bool = False) -> None:
        self.driver.rebuild(
            self.context,
            instance,
            self.image_meta(instance),
            injected_files=[],
            admin_password="admin-password",
            allocations={},
            bdms=[],
            detach_block_devices=None,
            attach_block_devices=None,
            network_info=instance.get_network_info(),
            preserve_ephemeral=preserve_ephemeral,
        )
        instance.task_state = None

    def destroy(self, instance: Any) -> None:
        self.driver.destroy(self.context, instance, instance.get_network_info())
