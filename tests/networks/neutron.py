"""Neutron with the mechanism driver of networking-generic-switch."""

import json
from pathlib import Path
from typing import Any

from testbed import web
from testbed.checks import check
from testbed.processes import Processes

from .backend import Backend, environment
from .machine import WiredMachine
from .switch import CHASSIS_ID, MANAGEMENT_ADDRESS, PARKED, PROVISIONING, RESCUING, SERVICE, SUBNET, Network, Switch

PORT = 9696
URL = f"http://{web.LOOPBACK}:{PORT}"
PHYSICAL_NETWORK = "physnet1"

CONFIG = f"""
[DEFAULT]
core_plugin = ml2
auth_strategy = {{auth_strategy}}
transport_url = fake:/
api_paste_config = {{prefix}}/etc/neutron/api-paste.ini
state_path = {{home}}
notify_nova_on_port_status_changes = false
notify_nova_on_port_data_changes = false
dhcp_agent_notification = false
[oslo_concurrency]
lock_path = {{home}}
[oslo_policy]
policy_file = {{home}}/policy.yaml
[database]
connection = sqlite:///{{home}}/neutron.sqlite
sqlite_synchronous = false
[ml2]
type_drivers = vlan
tenant_network_types = vlan
mechanism_drivers = genericswitch
[ml2_type_vlan]
network_vlan_ranges = {PHYSICAL_NETWORK}
[genericswitch:tor1]
device_type = netmiko_ovs_linux
ip = {MANAGEMENT_ADDRESS}
username = root
use_keys = true
key_file = {{key_file}}
ngs_mac_address = {CHASSIS_ID}
ngs_port_default_vlan = {PARKED.vlan}
ngs_allowed_vlans = {",".join(map(str, [10, *range(100, 300)]))}
"""


class Neutron(Backend):
    name = "neutron"
    auth_strategy = "noauth"

    def __init__(self, owner: Processes, switch: Switch) -> None:
        super().__init__(owner, switch)
        self._dir = owner.dir / "neutron"
        self._dir.mkdir()
        self._network_ids: dict[Network, str] = {}
        self.refuse_changes(False)

    def config(self) -> str:
        prefix = environment("neutron").parent
        return CONFIG.format(
            auth_strategy=self.auth_strategy, prefix=prefix, home=self._dir, key_file=self.switch.key_file
        )

    def headers(self) -> dict[str, str]:
        """Returns the credentials of the test's own requests."""
        return {"X-Roles": "admin,service"}

    def project_id(self, name: str) -> str:
        return name

    def launch(self) -> None:
        self.owner.write("neutron/neutron.conf", self.config())
        python, server = environment("neutron") / "python", Path(__file__).with_name("neutron_server.py")
        # Without -P, this file would hide Neutron's package from the script beside it.
        self.owner.serve(self.name, [python, "-P", server, self._dir, web.LOOPBACK, str(PORT)])

    def wait(self) -> None:
        self.owner.wait_until(lambda: web.is_listening(PORT), "Neutron to listen")

    def prepare(self) -> list[str]:
        self.network_id(PROVISIONING)
        return [f"neutron.url={URL}", f"neutron.provisioning_network={PROVISIONING.name}"]

    def setting(self, key: str, network: Network) -> str:
        return f"neutron.{key}={self.network_id(network)}"

    def connection(self, machine: WiredMachine, network: Network) -> list[str]:
        return ["node", "vif", "attach", machine.name, self.create_port(network)]

    def refuse_changes(self, refuses: bool) -> None:
        # Neutron reads the file again when it changes.
        rules = {"create_port": "!", "update_port": "!", "delete_port": "!"} if refuses else {"unused": "!"}
        self.owner.write("neutron/policy.yaml", json.dumps(rules))

    def leftovers(self) -> list[str]:
        service = [self._network_ids.get(network) for network in (PROVISIONING, RESCUING)]
        return [json.dumps(port) for port in self.ports() if port["network_id"] in service]

    def network_id(self, network: Network) -> str:
        """Creates the network on first use."""
        if network not in self._network_ids:
            project = {"project_id": self.project_id("service" if network.zone == SERVICE else network.zone)}
            provider = {"network_type": "vlan", "physical_network": PHYSICAL_NETWORK, "segmentation_id": network.vlan}
            fields = {"name": network.name, **project, **{f"provider:{key}": value for key, value in provider.items()}}
            network_id = self._network_ids[network] = self.call("POST", "networks", {"network": fields})["id"]
            subnet = {"network_id": network_id, "cidr": SUBNET, "ip_version": 4, **project}
            self.call("POST", "subnets", {"subnet": subnet})
        return self._network_ids[network]

    def create_port(self, network: Network, tenant: str | None = None) -> str:
        fields = {"network_id": self.network_id(network), "project_id": self.project_id(tenant or network.zone)}
        return str(self.call("POST", "ports", {"port": fields})["id"])

    def ports(self, query: str = "") -> list[dict[str, Any]]:
        return list(self.call("GET", f"ports?{query}"))

    def port(self, port_id: str) -> dict[str, Any]:
        return dict(self.call("GET", f"ports/{port_id}"))

    def call(self, method: str, path: str, body: object = None) -> Any:
        """Sends a request that must succeed, and returns the resource in the response."""
        response = web.request(method, f"{URL}/v2.0/{path}", body, self.headers())
        check(response.status < 300, f"{method} {path}: status {response.status}: {response.body!r}")
        return next(iter(response.json().values())) if response.body else None
