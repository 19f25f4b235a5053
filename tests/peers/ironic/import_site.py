"""Fills a real Ironic with every kind of resource that an import copies."""

import secrets

from tests.testbed.processes import Processes
from tests.testbed.redfish import SYSTEM, Bmc

from .ironic_server import BMC_USER, Api, Item, Server, allocate, change

# The Redfish nodes, and the power states of their machines.
MACHINES = {
    "redfish-enroll": "Off",
    "redfish-manageable": "Off",
    "redfish-available": "Off",
    "redfish-active": "On",
}


class ReadOnlyBmc(Bmc[Server]):
    """A BMC with a password of its own, and with a tenant's ISO that a client might eject."""

    def __init__(self, owner: Processes, power_state: str) -> None:
        server = Server("UEFI", is_on=power_state == "On")
        server.media["CD"] = "http://127.0.0.1:1/tenant.iso"
        self.password = secrets.token_hex(8)
        super().__init__(owner, server, login=(BMC_USER, self.password), has_managers=True, is_read_only=True)


def fill(api: Api, bmcs: dict[str, ReadOnlyBmc]) -> None:
    """Creates the site. Each node is named after its hardware type and its state."""
    chassis = api.call("POST", "chassis", {"description": "Rack 1", "extra": {"row": "A"}})
    api.call("POST", "chassis", {})
    create_nodes(api, bmcs, chassis["uuid"])
    create_ports(api)
    api.call("PUT", "nodes/fake-available/traits", {"traits": ["CUSTOM_GOLD", "HW_CPU_X86_VMX"]})
    api.call("PUT", "nodes/redfish-active/traits", {"traits": ["CUSTOM_HYPERTHREADING"]})
    create_templates(api)
    move_nodes(api)


def create_nodes(api: Api, bmcs: dict[str, ReadOnlyBmc], chassis: str) -> None:
    instance = {"image_source": "http://127.0.0.1:1/os.qcow2", "image_checksum": "ab" * 32, "display_name": "web-1"}
    particular: dict[str, Item] = {
        "fake-enroll": {"description": "Not cabled yet"},
        "fake-manageable": {"shard": "east"},
        "fake-available": {"chassis_uuid": chassis},
        "fake-allocated": {"resource_class": "large"},
        "fake-failed": {},
        "fake-active": {"instance_info": instance},
        "redfish-active": {"chassis_uuid": chassis, "instance_info": instance},
    }
    for name in dict.fromkeys([*particular, *bmcs]):
        node: Item = {
            "name": name,
            "driver": "fake-hardware",
            "deploy_interface": "fake",
            "resource_class": "small",
            "properties": {"cpu_arch": "x86_64", "memory_mb": 65536, "root_device": {"size": ">= 100"}},
            "extra": {"asset": {"tag": name, "year": 2024}},
        }
        if name in bmcs:
            node |= {"driver": "redfish", "deploy_interface": "direct", "driver_info": driver_info(bmcs[name])}
        api.call("POST", "nodes", node | particular.get(name, {}))


def driver_info(bmc: ReadOnlyBmc) -> Item:
    return {
        "redfish_address": bmc.url,
        "redfish_system_id": SYSTEM,
        "redfish_username": BMC_USER,
        "redfish_password": bmc.password,
        "deploy_iso": "http://127.0.0.1:1/deploy.iso",
    }


def create_ports(api: Api) -> None:
    nodes = {node["name"]: uuid for uuid, node in api.items("nodes").items()}
    for number, uuid in enumerate(nodes.values()):
        api.call("POST", "ports", {"node_uuid": uuid, "address": f"52:54:00:00:00:{number:02x}"})
    node = nodes["redfish-active"]
    bond = {"name": "bond0", "address": "52:54:00:00:01:00", "mode": "802.3ad", "properties": {"miimon": 100}}
    group = api.call("POST", "portgroups", {"node_uuid": node, "extra": {"uplink": True}, **bond})
    for number in range(2):
        port = {
            "node_uuid": node,
            "portgroup_uuid": group["uuid"],
            "name": f"bond0-{number}",
            "address": f"52:54:00:00:01:{number:02x}",
            "pxe_enabled": False,
            "physical_network": "tenants",
            "local_link_connection": {"switch_id": "0a:1b:2c:3d:4e:5f", "port_id": f"Ethernet1/{number}"},
            "extra": {"cable": number},
        }
        api.call("POST", "ports", port)


def create_templates(api: Api) -> None:
    settings = {"settings": [{"name": "LogicalProc", "value": "Enabled"}]}
    bios = {"interface": "bios", "step": "apply_configuration", "args": settings, "priority": 150}
    api.call("POST", "deploy_templates", {"name": "CUSTOM_HYPERTHREADING", "steps": [bios], "extra": {"team": "hpc"}})
    erase = {"interface": "deploy", "step": "erase_devices_metadata", "args": {}, "order": 1}
    runbook = api.call("POST", "runbooks", {"name": "wipe", "steps": [erase], "description": "Removes signatures"})
    api.call("PUT", f"runbooks/{runbook['uuid']}/traits", {"traits": ["CUSTOM_GOLD"]})


def move_nodes(api: Api) -> None:
    for node in api.items("nodes").values():
        if not node["name"].endswith("enroll"):
            api.move(node["name"], "manage", "manageable")
    for name in ("fake-available", "fake-allocated", "fake-active", "redfish-available"):
        api.move(name, "provide", "available")
    api.move("redfish-active", "adopt", "active")
    api.move("fake-failed", "clean", "clean failed", clean_steps=[{"interface": "deploy", "step": "unknown"}])

    # Ironic allocates only nodes whose power state is known.
    for name in ("fake-allocated", "fake-active"):
        api.call("PUT", f"nodes/{name}/states/power", {"target": "power off"})
        api.wait_until_idle(name)
    # One allocation holds a node that is not deployed yet, and one a deployed node.
    allocate(api, {"name": "db-1", "resource_class": "large", "extra": {"ticket": 7}})
    allocate(api, {"name": "web-2", "resource_class": "small", "candidate_nodes": ["fake-active"]})
    api.move("fake-active", "active", "active")

    # Nova claims a node by `instance_uuid` alone.
    change(api, "redfish-active", instance_uuid="6f1c1f0e-5a0b-4c57-9d0e-3a8f2b7c4d11")
    change(api, "redfish-active", protected=True, protected_reason="Runs the shop")
    change(api, "redfish-available", automated_clean=True)
    change(api, "fake-manageable", owner="project-a", lessee="project-b")
    change(api, "fake-enroll", automated_clean=False)
    api.call("PUT", "nodes/fake-manageable/maintenance", {"reason": "A fan is broken"})
    api.call("PUT", "nodes/redfish-manageable/maintenance", {"reason": "A disk is broken"})
