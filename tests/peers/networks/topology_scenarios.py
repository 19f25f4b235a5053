"""The scenarios for Neutron's physical networks, routed networks, subnets and DHCP options."""

import json
import time
from typing import Any

from tests.testbed.checks import check
from tests.testbed.processes import run

from .lab import POLL_SECONDS, REFUSED, Lab
from .machine import WiredMachine
from .neutron import OTHER_PHYSICAL_NETWORK, PHYSICAL_NETWORK, RoutedNeutron
from .neutron_scenarios import dhcp_options, expect_bound, neutron_of
from .switch import PARKED, RED, RED_BACKUP, RED_STORAGE, RESCUING, SUBNET

# Neutron's default policy shows these fields only to administrators.
NETWORK_RULES = "get_network:provider:physical_network", "get_network:segments"
SEGMENT_RULES = "get_subnet:segment_id", "get_segment"
SECOND_CARD = "52:54:00:00:0a:ff"


def physical_networks(lab: Lab) -> None:
    """A VIF goes to the port on its physical network. If Neutron hides that, the caller must choose the port."""
    neutron, a = neutron_of(lab), lab.available("a")
    neutron.create_network(RED_STORAGE, OTHER_PHYSICAL_NETWORK)
    neutron.create_subnet(RED_STORAGE, SUBNET)
    neutron.create_network(RED_BACKUP, physical_network=None)
    first, second, overlay = (neutron.create_port(network) for network in (RED, RED_STORAGE, RED_BACKUP))

    # With one physical network there is no wrong choice.
    _add_second_card(lab, a, PHYSICAL_NETWORK)
    _expect_placed(lab, a, first, a.board.mac)

    lab.cli("port", "set", SECOND_CARD, f"--physical-network={OTHER_PHYSICAL_NETWORK}")
    _expect_hidden(lab, a, second)
    _expect_placed(lab, a, second, SECOND_CARD, f"--port={SECOND_CARD}")

    neutron.grant(*NETWORK_RULES)
    _expect_placed(lab, a, first, a.board.mac)
    _expect_placed(lab, a, second, SECOND_CARD)
    # Its physical network is null, not hidden.
    _expect_placed(lab, a, overlay, a.board.mac)


def routed_segments(lab: Lab) -> None:
    """A VIF with an address on a routed network goes only to the port on its subnet's segment."""
    neutron, a = _routed_neutron_of(lab), lab.available("a")
    _add_second_card(lab, a, OTHER_PHYSICAL_NETWORK)
    subnets = neutron.create_routed_network(RED, RED_STORAGE.vlan)
    first = neutron.create_port(RED, subnet=subnets[PHYSICAL_NETWORK])
    second = neutron.create_port(RED, subnet=subnets[OTHER_PHYSICAL_NETWORK])

    neutron.grant(*NETWORK_RULES, *SEGMENT_RULES)
    _expect_placed(lab, a, first, a.board.mac)
    _expect_placed(lab, a, second, SECOND_CARD)
    _refused_attachment(lab, a, second, f"--port={a.board.mac}")

    # Without one rule the subnet has no `segment_id`; without the other, no segment is listed.
    for rule in SEGMENT_RULES:
        neutron.grant(*NETWORK_RULES, rule)
        _expect_hidden(lab, a, second)
    _expect_placed(lab, a, second, SECOND_CARD, f"--port={SECOND_CARD}")

    # A network that is not routed needs neither rule.
    neutron.grant(*NETWORK_RULES)
    neutron.create_network(RED_BACKUP, OTHER_PHYSICAL_NETWORK)
    neutron.create_subnet(RED_BACKUP, SUBNET)
    _expect_placed(lab, a, neutron.create_port(RED_BACKUP), SECOND_CARD)


def deferred_address(lab: Lab) -> None:
    """A VIF gets an address on its port's segment when it is bound. Until then, empty network data is refused."""
    neutron, a = _routed_neutron_of(lab), lab.available("a")
    subnets = neutron.create_routed_network(RED, RED_STORAGE.vlan)
    _add_second_card(lab, a, OTHER_PHYSICAL_NETWORK)
    neutron.map_host(lab.node_id(a))
    neutron.grant(*NETWORK_RULES, *SEGMENT_RULES)
    vif = neutron.create_port(RED)
    check(neutron.port(vif)["ip_allocation"] == "deferred", "Neutron has not deferred the address")
    lab.cli("node", "vif", "attach", a.name, vif)

    # Nova sends these empty lists for a port without an address.
    network_data: dict[str, list[object]] = {"links": [], "networks": [], "services": []}
    _expect_not_configured(lab, a, "routed network", _config_drive(lab, network_data=network_data))

    lab.order("deploy", a, *lab.image_options("red"), _config_drive(lab, meta_data={"hostname": "a"}))
    lab.expect_tenant(a, RED)
    expect_bound(lab, a, vif)
    addresses = neutron.port(vif)["fixed_ips"]
    check([each["subnet_id"] for each in addresses] == [subnets[PHYSICAL_NETWORK]], f"the VIF has {addresses}")

    # The port keeps the address, although its `ip_allocation` remains `deferred`.
    network_data["links"] = [{"id": "card", "type": "phy", "ethernet_mac_address": a.board.mac}]
    address = {"ip_address": addresses[0]["ip_address"], "netmask": "255.255.255.0"}
    network_data["networks"] = [{"id": "red", "type": "ipv4", "link": "card", **address}]
    lab.order("rebuild", a, _config_drive(lab, network_data=network_data))
    lab.expect_tenant(a, RED)
    check(neutron.port(vif)["fixed_ips"] == addresses, "the rebuild has changed the VIF's address")


def ipv6_only(lab: Lab) -> None:
    """Network boot is refused on a service network that is known to have no IPv4 subnet."""
    neutron, a = neutron_of(lab), lab.available("a")
    lab.lease(a, RED)
    neutron.create_network(RESCUING)
    neutron.create_subnet(RESCUING, "fd00:77::/64", ipv6_address_mode="dhcpv6-stateful")
    lab.cli("cluster", "settings", neutron.setting("provisioning_network", RESCUING))
    for interface in "http", "ipxe":
        lab.cli("node", "set", a.name, f"--boot-interface={interface}")
        _expect_not_configured(lab, a, "IPv4 subnet")

    # Virtual media needs no DHCP options.
    lab.cli("node", "set", a.name, "--boot-interface=redfish-virtual-media")
    _service_port(lab, a)

    # Before version 27, Neutron hides other projects' subnets from the role `service`.
    neutron.create_subnet(RESCUING, SUBNET)
    neutron.set_policy({"get_subnet": "role:admin"})
    lab.cli("node", "set", a.name, "--boot-interface=ipxe")
    check(dhcp_options(_service_port(lab, a)), "the service port has no boot options")


def tftp_name(lab: Lab) -> None:
    """The TFTP server's name is resolved for the DHCP options in which OVN and dnsmasq take only an address."""
    # The mount namespace is private, and no name server is asked.
    hosts = "127.0.0.1 localhost\n::1 tftp.test\n10.77.0.9 tftp.test\n::1 ipv6.test\n"
    for name, text in {"hosts": hosts, "nsswitch.conf": "passwd: files\ngroup: files\nhosts: files\n"}.items():
        run("mount", "--bind", lab.dir / lab.write(name, text), f"/etc/{name}")
    a = lab.available("a")
    lab.cli("node", "set", a.name, "--boot-interface=ipxe")
    lab.lease(a, RED)

    for name in "missing.test", "ipv6.test":
        lab.cli("cluster", "settings", f"neutron.tftp_server={name}")
        _expect_not_configured(lab, a, "neutron.tftp_server")

    lab.cli("cluster", "settings", "neutron.tftp_server=tftp.test")
    options = dhcp_options(_service_port(lab, a))
    servers = [options.get(name) for name in ("66", "150", "server-ip-address")]
    check(servers == ["tftp.test", "10.77.0.9", "10.77.0.9"], f"the service port has the options {options}")


def _routed_neutron_of(lab: Lab) -> RoutedNeutron:
    assert isinstance(lab.backend, RoutedNeutron)
    return lab.backend


def _add_second_card(lab: Lab, machine: WiredMachine, physical_network: str) -> None:
    """Adds a port that does not boot, so that only its physical network can attract a VIF."""
    lab.cli("port", "set", machine.board.mac, f"--physical-network={PHYSICAL_NETWORK}", "--pxe-enabled=true")
    lab.cli("port", "create", machine.name, SECOND_CARD, "--pxe-enabled=false")
    lab.cli("port", "set", SECOND_CARD, f"--physical-network={physical_network}")
    lab.set_link(SECOND_CARD, "port-second")


def _cards_with_vifs(lab: Lab, machine: WiredMachine) -> list[str]:
    ports = lab.rest("GET", f"/v1/nodes/{machine.name}/ports/detail")["ports"]
    return [port["address"] for port in ports if "tenant_vif_port_id" in port["internal_info"]]


def _expect_placed(lab: Lab, machine: WiredMachine, vif: str, card: str, *options: str) -> None:
    """Attaches the VIF, checks its port, and detaches it."""
    lab.cli("node", "vif", "attach", machine.name, vif, *options)
    cards = _cards_with_vifs(lab, machine)
    check(cards == [card], f"the VIF is on {cards}, and must be on {card}")
    lab.cli("node", "vif", "detach", machine.name, vif)


def _refused_attachment(lab: Lab, machine: WiredMachine, vif: str, *options: str) -> str:
    result = lab.run("bessemer", "node", "vif", "attach", machine.name, vif, *options, env=lab.client_env)
    cards = _cards_with_vifs(lab, machine)
    check(not cards, f"the VIF was attached to {cards}")
    check(result.returncode == REFUSED, f"the attachment exited with {result.returncode}: {result.stderr}")
    return result.stderr


def _expect_hidden(lab: Lab, machine: WiredMachine, vif: str) -> None:
    error = _refused_attachment(lab, machine, vif)
    check(NETWORK_RULES[0] in error, f"the error does not name the policy rule: {error}")


def _config_drive(lab: Lab, **parts: object) -> str:
    return f"--config-drive={lab.write('config-drive.json', json.dumps(parts))}"


def _expect_not_configured(lab: Lab, machine: WiredMachine, cause: str, *options: str) -> None:
    """Checks that a deployment fails for this cause before it changes the machine or its network."""
    neutron = neutron_of(lab)
    lab.begin("deploy", machine, *lab.image_options("red"), *options)

    # Without `--wait`, because a deployment that is not stopped may wait long for its agent.
    def has_ended() -> bool:
        time.sleep(POLL_SECONDS)
        return bool(machine.starts or neutron.leftovers()) or lab.state(machine.name) == "deploy failed"

    lab.wait_until(has_ended, "the deployment to fail")
    check(not neutron.leftovers(), f"a service port was created despite: {cause}")
    check(machine.starts == 0, f"the machine was started despite: {cause}")
    status = lab.status(machine)
    check(status["failure_reason"] == "NETWORK_NOT_CONFIGURED", f"the deployment failed otherwise: {status}")
    check(cause in status["last_error"], f"the error does not contain `{cause}`: {status['last_error']}")
    lab.say(status["last_error"])
    lab.wait_for_move(machine, PARKED)


def _service_port(lab: Lab, machine: WiredMachine) -> dict[str, Any]:
    """Returns the service port with which a deployment starts the machine, and aborts the deployment."""
    neutron, starts = neutron_of(lab), machine.starts
    # The agent never reports, and the earlier owner's system does not start instead.
    machine.stalls = True
    for disk in machine.disks.values():
        disk.erase_metadata()
    lab.begin("deploy", machine, *lab.image_options("red"))

    def has_started() -> bool:
        time.sleep(POLL_SECONDS)
        return machine.starts > starts or lab.state(machine.name) == "deploy failed"

    lab.wait_until(has_started, "the machine to start")
    check(machine.starts > starts, f"the deployment has failed: {lab.status(machine).get('last_error')}")
    (port,) = neutron.ports(f"mac_address={machine.board.mac}")
    lab.order("abort", machine)
    lab.wait_for_move(machine, PARKED)
    return port
