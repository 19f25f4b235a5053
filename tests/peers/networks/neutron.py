"""Neutron with the mechanism driver of networking-generic-switch."""

import json
import sqlite3
from contextlib import closing
from ipaddress import ip_network
from pathlib import Path
from typing import Any

from tests.testbed import tools, web
from tests.testbed.checks import check
from tests.testbed.cluster import Cluster

from .backend import DRIVER, Backend
from .machine import WiredMachine
from .switch import CHASSIS_ID, MANAGEMENT_ADDRESS, PARKED, PROVISIONING, RESCUING, SERVICE, SUBNET, Network, Switch

PORT = 9696
URL = f"http://{web.LOOPBACK}:{PORT}"
PHYSICAL_NETWORK, OTHER_PHYSICAL_NETWORK = "physnet1", "physnet2"

CONFIG = f"""
[DEFAULT]
core_plugin = ml2
service_plugins = {{service_plugins}}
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
type_drivers = vlan,vxlan
tenant_network_types = vlan
mechanism_drivers = genericswitch
[ml2_type_vlan]
network_vlan_ranges = {PHYSICAL_NETWORK},{OTHER_PHYSICAL_NETWORK}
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
    service_plugins = ""

    def __init__(self, owner: Cluster, switch: Switch) -> None:
        super().__init__(owner, switch)
        self._dir = owner.dir / "neutron"
        self._dir.mkdir()
        self._network_ids: dict[Network, str] = {}
        self.refuse_changes(False)

    @staticmethod
    def install() -> Path:
        return tools.python("neutron==29.0.0", "eventlet==0.41.4", DRIVER)

    def config(self) -> str:
        return CONFIG.format(
            auth_strategy=self.auth_strategy,
            service_plugins=self.service_plugins,
            prefix=self.install().parent,
            home=self._dir,
            key_file=self.switch.key_file,
        )

    def headers(self) -> dict[str, str]:
        """Returns the credentials of the test's own requests."""
        return {"X-Roles": "admin,service"}

    def project_id(self, name: str) -> str:
        return name

    def launch(self) -> None:
        self.owner.write("neutron/neutron.conf", self.config())
        python, server = self.install() / "python", Path(__file__).with_name("neutron_server.py")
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
        self.set_policy({"create_port": "!", "update_port": "!", "delete_port": "!"} if refuses else {})

    def set_policy(self, rules: dict[str, str]) -> None:
        """Replaces all overrides of the default policy."""
        # Neutron reads the file again when it changes.
        self.owner.write("neutron/policy.yaml", json.dumps({"unused": "!", **rules}))

    def grant(self, *rules: str) -> None:
        """Opens exactly these rules to the role `service`, in addition to the default policy."""
        self.set_policy(dict.fromkeys(rules, "role:admin or role:service"))

    def leftovers(self) -> list[str]:
        service = [self._network_ids.get(network) for network in (PROVISIONING, RESCUING)]
        return [json.dumps(port) for port in self.ports() if port["network_id"] in service]

    def network_id(self, network: Network) -> str:
        """Creates the network on first use."""
        if network not in self._network_ids:
            self.create_network(network)
            self.create_subnet(network, SUBNET)
        return self._network_ids[network]

    def create_network(self, network: Network, physical_network: str | None = PHYSICAL_NETWORK) -> None:
        """Creates a network without subnets: a VLAN, or a VXLAN if it has no physical network."""
        provider: dict[str, object] = {"network_type": "vxlan", "segmentation_id": network.vlan}
        if physical_network:
            provider |= {"network_type": "vlan", "physical_network": physical_network}
        fields = {f"provider:{key}": value for key, value in provider.items()}
        self._network_ids[network] = self._create("network", network, name=network.name, **fields)

    def create_subnet(self, network: Network, cidr: str, **fields: object) -> str:
        fields |= {"network_id": self.network_id(network), "cidr": cidr, "ip_version": ip_network(cidr).version}
        return self._create("subnet", network, **fields)

    def create_port(self, network: Network, tenant: str | None = None, subnet: str | None = None) -> str:
        fields: dict[str, object] = {"project_id": self.project_id(tenant or network.zone)}
        if subnet:
            fields["fixed_ips"] = [{"subnet_id": subnet}]
        return self._create("port", network, network_id=self.network_id(network), **fields)

    def ports(self, query: str = "") -> list[dict[str, Any]]:
        return list(self.call("GET", f"ports?{query}"))

    def port(self, port_id: str) -> dict[str, Any]:
        return dict(self.call("GET", f"ports/{port_id}"))

    def expect_bound(self, vif: str, machine: WiredMachine, node_id: str) -> None:
        port = self.port(vif)
        found = [port[key] for key in ("status", "mac_address", "binding:host_id", "binding:vnic_type")]
        check(found == ["ACTIVE", machine.board.mac, node_id, "baremetal"], f"the VIF is not bound: {port}")

    def expect_unbound(self, vif: str, machine: WiredMachine) -> None:
        port = self.port(vif)
        check(not port["binding:host_id"] and not port["binding:profile"], f"the VIF is still bound: {port}")
        # Otherwise no other port of that network could be attached to this machine.
        check(port["mac_address"] != machine.board.mac, f"the VIF has kept the machine's address: {port}")

    def call(self, method: str, path: str, body: object = None) -> Any:
        """Sends a request that must succeed, and returns the resource in the response."""
        response = web.request(method, f"{URL}/v2.0/{path}", body, self.headers())
        check(response.status < 300, f"{method} {path}: status {response.status}: {response.body!r}")
        return next(iter(response.json().values())) if response.body else None

    def _create(self, kind: str, network: Network, **fields: object) -> str:
        """Creates a resource, by default in the network's project, and returns its id."""
        project = self.project_id("service" if network.zone == SERVICE else network.zone)
        return str(self.call("POST", f"{kind}s", {kind: {"project_id": project, **fields}})["id"])


class RoutedNeutron(Neutron):
    """With the plug-in for routed networks, which also adds fields to networks, subnets and ports."""

    service_plugins = "segments"

    def create_routed_network(self, network: Network, other_vlan: int) -> dict[str, str]:
        """Creates a segment with a subnet on each physical network. Returns their subnets' ids."""
        self.create_network(network)
        network_id = self.network_id(network)
        other = {"network_type": "vlan", "physical_network": OTHER_PHYSICAL_NETWORK, "segmentation_id": other_vlan}
        self._create("segment", network, network_id=network_id, **other)
        subnets = {}
        # Neutron prefers the first subnet, so the machines' cabled ports need an explicit choice.
        for name, cidr in (OTHER_PHYSICAL_NETWORK, "10.78.0.0/24"), (PHYSICAL_NETWORK, SUBNET):
            (segment,) = self.call("GET", f"segments?network_id={network_id}&physical_network={name}")
            subnets[name] = self.create_subnet(network, cidr, segment_id=segment["id"])
        return subnets

    def map_host(self, host: str) -> None:
        """Maps the host to all existing segments.

        Neutron has no API for this. At a site, networking-baremetal's agent reports the mapping.
        """
        segments = self.call("GET", "segments")
        with closing(sqlite3.connect(self._dir / "neutron.sqlite")) as database, database:
            statement = "INSERT INTO segmenthostmappings (segment_id, host) VALUES (?, ?)"
            database.executemany(statement, [(segment["id"], host) for segment in segments])


def dhcp_options(port: dict[str, Any]) -> dict[str, str]:
    return {option["opt_name"]: option["opt_value"] for option in port["extra_dhcp_opts"]}
