"""Runs a real Ironic on loopback (SQLite, no message queue, HTTP basic authentication), and fills it."""

# The OpenStack packages are not installed where mypy runs.
# mypy: disable-error-code="import-not-found, import-untyped"

import secrets
import sys
from pathlib import Path
from typing import Any

import bcrypt
import requests
from tests.testbed.checks import wait_until
from tests.testbed.cluster import Cluster
from tests.testbed.processes import Processes, run
from tests.testbed.redfish import SYSTEM, Bmc, Json, System
from tests.testbed.web import is_listening, reserve_port

Item = dict[str, Any]

CONFIG = """\
[DEFAULT]
auth_strategy = http_basic
http_basic_auth_user_file = {home}/htpasswd
rpc_transport = none
host = site
state_path = {home}/state
enabled_hardware_types = fake-hardware,redfish
enabled_bios_interfaces = fake,no-bios,redfish
enabled_boot_interfaces = fake,redfish-virtual-media
enabled_console_interfaces = fake,no-console
enabled_deploy_interfaces = fake,direct
enabled_firmware_interfaces = fake,no-firmware,redfish
enabled_inspect_interfaces = fake,no-inspect,agent
enabled_management_interfaces = fake,redfish
enabled_network_interfaces = noop
enabled_power_interfaces = fake,redfish
enabled_raid_interfaces = fake,no-raid,agent
enabled_rescue_interfaces = fake,no-rescue
enabled_storage_interfaces = noop
enabled_vendor_interfaces = no-vendor

[api]
host_ip = 127.0.0.1
port = {port}
# Fewer than the site has nodes, so that a client has to follow the links to further pages.
max_limit = {page_size}

[conductor]
automated_clean = False
# Ironic leaves the BMCs alone once the site is filled, so all later requests are Bessemer's.
sync_power_state_interval = 0
power_state_sync_max_retries = 5

[database]
connection = sqlite:///{home}/ironic.sqlite

[deploy]
erase_devices_priority = 0
http_root = {home}/http
http_url = http://127.0.0.1:1

[dhcp]
dhcp_provider = none

[oslo_concurrency]
lock_path = {home}/lock
"""

USER = "admin"

# The path of each kind's full listing. The kind is also the key of the items in the response.
LISTINGS = {
    "chassis": "chassis/detail",
    "nodes": "nodes/detail",
    "ports": "ports/detail",
    "portgroups": "portgroups/detail",
    "allocations": "allocations",
    "deploy_templates": "deploy_templates?detail=true",
    "runbooks": "runbooks?detail=true",
}

BMC_USER = "operator"
# The Redfish nodes, and the power states of their machines.
MACHINES = {
    "redfish-enroll": "Off",
    "redfish-manageable": "Off",
    "redfish-available": "Off",
    "redfish-active": "On",
}


class Api:
    """A client of Ironic's REST API at the highest version, for Ironic and Bessemer alike."""

    def __init__(self, url: str, login: tuple[str, str] | None = None) -> None:
        self.url = url
        self.session = requests.Session()
        self.session.trust_env = False
        self.session.auth = login
        self.session.headers["X-OpenStack-Ironic-API-Version"] = "latest"

    @classmethod
    def of_cluster(cls, cluster: Cluster) -> "Api":
        api = cls(cluster.rest_url)
        api.session.verify = str(cluster.ca_file)
        api.session.cert = cluster.client_env["BESSEMER_CERTIFICATE_FILE"], cluster.client_env["BESSEMER_KEY_FILE"]
        return api

    def call(self, method: str, path: str, body: object = None) -> Any:
        url = path if path.startswith(self.url) else f"{self.url}/v1/{path}"
        response = self.session.request(method, url, json=body, timeout=60)
        assert response.ok, f"{method} {url}: {response.status_code} {response.text}"
        return response.json() if response.content else None

    def items(self, kind: str) -> dict[str, Item]:
        """Returns all items of a kind by UUID."""
        found: dict[str, Item] = {}
        path = LISTINGS[kind]
        while path:
            page = self.call("GET", path)
            found |= {item["uuid"]: item for item in page[kind]}
            path = page.get("next")
        return found

    def node(self, name: str) -> Item:
        return dict(self.call("GET", f"nodes/{name}"))

    def events(self, actor: str) -> list[Item]:
        """Returns the events of an actor. Only Bessemer has them."""
        events: list[Item] = []
        page: Item = {"revision": 0, "more": True}
        while page["more"]:
            page = self.call("GET", f"events?after_revision={page['revision']}")
            events += page["events"]
        return [event for event in events if event["actor"] == actor]

    def move(self, name: str, verb: str, state: str, **arguments: object) -> None:
        """Requests a provision verb, and checks that it ends in `state`."""
        self.call("PUT", f"nodes/{name}/states/provision", {"target": verb, **arguments})
        self.wait_until_idle(name)
        node = self.node(name)
        assert node["provision_state"] == state, (name, node["provision_state"], node["last_error"])

    def wait_until_idle(self, name: str) -> None:
        def is_idle() -> bool:
            node = self.node(name)
            return not node["reservation"] and not node["provision_state"].endswith("ing")

        wait_until(is_idle, f"the end of the work on {name}")


class Ironic:
    """Starts one process with Ironic's API and conductor. `overrides` is appended to its configuration file."""

    def __init__(self, processes: Processes, page_size: int = 4, overrides: str = "") -> None:
        self.home = home = processes.dir / "ironic"
        self.config = home / "ironic.conf"
        self.password = secrets.token_hex(8)
        port = reserve_port(processes)
        self.api = Api(f"http://127.0.0.1:{port}", (USER, self.password))
        for name in ("state", "lock", "http"):
            (home / name).mkdir(parents=True)
        self.config.write_text(CONFIG.format(home=home, port=port, page_size=page_size) + overrides)
        # Ironic checks the hash at each request, so it has the lowest cost.
        digest = bcrypt.hashpw(self.password.encode(), bcrypt.gensalt(4)).decode()
        (home / "htpasswd").write_text(f"{USER}:{digest}\n")

        programs = Path(sys.executable).parent
        run(programs / "ironic-dbsync", "--config-file", self.config, "create_schema")
        processes.serve("ironic", [programs / "ironic", "--config-file", self.config])
        processes.wait_until(lambda: is_listening(port) and self.api.call("GET", "drivers")["drivers"], "Ironic")


class Server(System):
    """Has the properties that Ironic's Redfish client reads."""

    def properties(self) -> Json:
        reset_types = ["On", "ForceOff", "GracefulShutdown", "ForceRestart"]
        return {
            "Manufacturer": "Example",
            "Model": "Server",
            "BiosVersion": "1.0",
            "Status": {"State": "Enabled", "Health": "OK"},
            "Boot": {"BootSourceOverrideTarget@Redfish.AllowableValues": ["None", "Pxe", "Cd", "Hdd"]},
            "Actions": {"#ComputerSystem.Reset": {"ResetType@Redfish.AllowableValues": reset_types}},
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


def allocate(api: Api, allocation: Item) -> None:
    uuid = api.call("POST", "allocations", allocation)["uuid"]
    wait_until(lambda: api.items("allocations")[uuid]["state"] != "allocating", "the allocation")
    allocation = api.items("allocations")[uuid]
    assert allocation["state"] == "active", allocation
    api.wait_until_idle(allocation["node_uuid"])


def change(api: Api, name: str, **fields: object) -> None:
    patch = [{"op": "add", "path": f"/{field}", "value": value} for field, value in fields.items()]
    api.call("PATCH", f"nodes/{name}", patch)
