"""A real Ironic on loopback (SQLite, no message queue, HTTP basic authentication), and a client of its API."""

import base64
import re
import ssl
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from tests.testbed import web
from tests.testbed.checks import check, wait_until
from tests.testbed.cluster import Cluster
from tests.testbed.processes import Processes, run
from tests.testbed.redfish import Json, System

from . import environments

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

USER, PASSWORD = "admin", "Zq7planted-ironic"
# Ironic checks this bcrypt hash at each request, so it has the lowest cost.
PASSWORD_HASH = "$2b$04$tdtIfKvpnSxrRldwDOPpFeRqF1VfkZJWTuEbQJG8Kj4gdX4g7Y1ZK"
# The name of the administrator who imports.
ACTOR = "importer"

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


class Api:
    """A client of Ironic's REST API at the highest version, for Ironic and Bessemer alike."""

    def __init__(self, url: str, headers: Mapping[str, str] = {}, tls: ssl.SSLContext | None = None) -> None:
        self.url, self._tls = url, tls
        self._headers = {"X-OpenStack-Ironic-API-Version": "latest", **headers}

    @classmethod
    def of_cluster(cls, cluster: Cluster) -> "Api":
        tls = cluster.trust()
        tls.load_cert_chain(cluster.client_env["BESSEMER_CERTIFICATE_FILE"], cluster.client_env["BESSEMER_KEY_FILE"])
        return cls(cluster.rest_url, tls=tls)

    def call(self, method: str, path: str, body: object = None) -> Any:
        url = path if path.startswith(self.url) else f"{self.url}/v1/{path}"
        response = web.request(method, url, body, self._headers, self._tls)
        check(response.status < 300, f"{method} {url}: {response}")
        return response.json() if response.body else None

    def contents(self) -> dict[str, dict[str, Item]]:
        return {kind: self.items(kind) for kind in LISTINGS}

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
        port, login = web.reserve_port(processes), base64.b64encode(f"{USER}:{PASSWORD}".encode()).decode()
        self.api = Api(f"http://127.0.0.1:{port}", {"Authorization": f"Basic {login}"})
        for name in ("state", "lock", "http"):
            (home / name).mkdir(parents=True)
        self.config.write_text(CONFIG.format(home=home, port=port, page_size=page_size) + overrides)
        (home / "htpasswd").write_text(f"{USER}:{PASSWORD_HASH}\n")
        programs = environments.ironic()
        run(programs / "ironic-dbsync", "--config-file", self.config, "create_schema")
        processes.serve("ironic", [programs / "ironic", "--config-file", self.config])
        processes.wait_until(lambda: web.is_listening(port) and self.api.call("GET", "drivers")["drivers"], "Ironic")


@dataclass
class Report:
    """The result of a `bessemer` command."""

    status: int
    output: str

    def nodes(self, outcome: str) -> set[str]:
        return set(re.findall(rf"^{outcome} node ([^\s:]+)", self.output, re.MULTILINE))

    def count(self, outcome: str) -> int:
        return sum(line.startswith(f"{outcome} ") for line in self.output.splitlines())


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


def allocate(api: Api, allocation: Item) -> None:
    uuid = api.call("POST", "allocations", allocation)["uuid"]
    wait_until(lambda: api.items("allocations")[uuid]["state"] != "allocating", "the allocation")
    allocation = api.items("allocations")[uuid]
    assert allocation["state"] == "active", allocation
    api.wait_until_idle(allocation["node_uuid"])


def change(api: Api, name: str, **fields: object) -> None:
    patch = [{"op": "add", "path": f"/{field}", "value": value} for field, value in fields.items()]
    api.call("PATCH", f"nodes/{name}", patch)
