"""Hosts Nova's real `IronicDriver` and calls it in the order that Nova's compute manager does.

    nova_compute.py PORT OWNER

Runs in Nova's environment, in the directory with nova.conf, and serves the methods of `Compute` by XML-RPC. OWNER is a
JSON object with the login of the instances' owner. Only Nova's database and Neutron are stubbed. The driver
authenticates with Keystone and finds Bessemer in the catalog.
"""

# Nova is not installed where mypy runs.
# mypy: disable-error-code="import-not-found"

import base64
import gzip
import json
import secrets
import sys
import uuid
from typing import Any
from unittest import mock
from xmlrpc.server import SimpleXMLRPCServer

from nova import monkey_patch

# Nova must select its concurrency backend before its other modules are imported.
monkey_patch.patch(backend="threading")

import openstack  # noqa: E402
from nova import config, context, objects  # noqa: E402
from nova.compute import power_state, provider_tree, task_states, vm_states  # noqa: E402
from nova.image import glance  # noqa: E402
from nova.network import model  # noqa: E402
from nova.virt.ironic.driver import IronicDriver  # noqa: E402
from oslo_log import log  # noqa: E402

HOST = "compute-1"
PUBLIC_KEY = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIPlaceholder test"
FIXED_IP = "192.0.2.10"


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
    """One compute service. Its callers name an instance by its UUID."""

    def __init__(self, user: Any) -> None:
        objects.register_all()
        config.parse_args(["nova"], default_config_files=["nova.conf"], configure_db=False, init_rpc=False)
        log.setup(config.CONF, "nova")
        self.context = context.RequestContext(
            user.current_user_id, user.current_project_id, user_auth_plugin=user.session.auth, is_admin=False
        )
        self.instances: dict[str, Any] = {}
        # The last ISO that the driver has built for each instance.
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

    def create(self, node: str, image: str, flavor: Any = None, user_data: bytes = b"#cloud-config\n") -> str:
        """Creates an instance that the scheduler has placed on the node. `flavor` overrides the flavor's fields."""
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
            node=node,
            user_id=self.context.user_id,
            project_id=self.context.project_id,
            image_ref=image,
            flavor=objects.Flavor(name="baremetal", flavorid="1", **sizes | (flavor or {})),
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
        return str(instance.uuid)

    def describe(self, name: str) -> dict[str, Any]:
        """Returns the instance's node and config drive, and values that the config drive must have."""
        instance = self.instances[name]
        values = {"vif": instance.get_network_info()[0]["id"], "fixed_ip": FIXED_IP, "public_key": PUBLIC_KEY}
        return {"node": instance.node, "config_drive": self.config_drives.get(name), **values}

    def update(self, name: str, fields: dict[str, Any]) -> None:
        for field, value in fields.items():
            setattr(self.instances[name], field, value)

    def use_port(self, name: str, port: dict[str, Any]) -> None:
        """Makes a port of a real Neutron the instance's VIF."""
        (vif,) = self.instances[name].get_network_info()
        vif["id"], vif["address"], vif["network"]["id"] = port["id"], port["mac_address"], port["network_id"]

    def call(self, method: str, *arguments: Any) -> Any:
        """Calls a method of the driver, with the instance in place of an instance's UUID."""
        return getattr(self.driver, method)(*(self.instances.get(each, each) for each in arguments))

    def image_meta(self, instance: Any) -> Any:
        return objects.ImageMeta.from_image_ref(self.context, glance.API(), instance.image_ref)

    def provider(self, node: str) -> dict[str, Any]:
        """Returns the inventory and the traits that the periodic resource update would send to Placement."""
        assert node in self.driver.get_available_nodes(refresh=True), f"Nova does not list node {node}"
        tree = provider_tree.ProviderTree()
        tree.new_root(node, node)
        self.driver.update_provider_tree(tree, node)
        return {"inventory": tree.data(node).inventory, "traits": sorted(tree.data(node).traits)}

    def power_state(self, name: str, use_cache: bool) -> str:
        return str(power_state.STATE_MAP[self.driver.get_info(self.instances[name], use_cache=use_cache).state])

    def power_on(self, name: str) -> None:
        instance = self.instances[name]
        self.driver.power_on(self.context, instance, instance.get_network_info())

    def reboot(self, name: str, reboot_type: str) -> None:
        instance = self.instances[name]
        self.driver.reboot(self.context, instance, instance.get_network_info(), reboot_type)

    def reserve_both(self, first: str, second: str) -> None:
        """The second build reads the node before the first reserves it, so only the API can detect the conflict."""
        stale = self.driver._get_node(self.instances[second].node)
        self.driver.prepare_for_spawn(self.instances[first])
        self.driver._set_instance_id(stale, self.instances[second])

    def spawn(self, name: str, files: Any = None, image: Any = None) -> None:
        instance = self.instances[name]
        vifs = instance.get_network_info()
        self.driver.prepare_for_spawn(instance)
        self.driver.prepare_networks_before_block_device_mapping(instance, vifs)
        self.driver.spawn(self.context, instance, image or self.image_meta(instance), files, "admin-password", {}, vifs)
        instance.vm_state, instance.task_state = vm_states.ACTIVE, None

    def spawn_from_url(self, name: str, checksum: str) -> None:
        """Without Glance, the image's id is its URL, which needs a checksum."""
        instance = self.instances[name]
        patch = [{"op": "add", "path": "/instance_info/image_checksum", "value": checksum}]
        self.driver.ironic_connection.patch_node(instance.node, patch)
        image = {"id": instance.image_ref, "disk_format": "raw", "properties": {}}
        self.spawn(name, image=objects.ImageMeta.from_dict(image))

    def rebuild(self, name: str, preserve_ephemeral: bool = False) -> None:
        instance = self.instances[name]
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

    def destroy(self, name: str) -> None:
        instance = self.instances[name]
        self.driver.destroy(self.context, instance, instance.get_network_info())


if __name__ == "__main__":
    compute = Compute(openstack.connect(**json.loads(sys.argv[2])))
    server = SimpleXMLRPCServer(("127.0.0.1", int(sys.argv[1])), allow_none=True, use_builtin_types=True)
    server.register_instance(compute)
    server.serve_forever()
