"""The tests for Neutron's physical networks, routed networks, subnets and DHCP options."""

import json
import time

import pytest

from tests.testbed.processes import run

from .fabric import POLL_SECONDS, REFUSED
from .neutron import OTHER_PHYSICAL_NETWORK, PHYSICAL_NETWORK, Neutron, RoutedNeutron, dhcp_options
from .switch import PARKED, RED, RED_BACKUP, RED_STORAGE, RESCUING, SUBNET

pytestmark = [pytest.mark.full(shard=12), pytest.mark.parallel]

# Neutron's default policy shows these fields only to administrators.
NETWORK_RULES = "get_network:provider:physical_network", "get_network:segments"
SEGMENT_RULES = "get_subnet:segment_id", "get_segment"
SECOND_CARD = "52:54:00:00:0a:ff"


@pytest.mark.parametrize("backend", [Neutron])
def test_physical_networks(fabric):
    """A VIF goes to the port on its physical network. If Neutron hides that, the caller must choose the port."""
    neutron, a = fabric.backend, fabric.available("a")
    neutron.create_network(RED_STORAGE, OTHER_PHYSICAL_NETWORK)
    neutron.create_subnet(RED_STORAGE, SUBNET)
    neutron.create_network(RED_BACKUP, physical_network=None)
    first, second, overlay = (neutron.create_port(network) for network in (RED, RED_STORAGE, RED_BACKUP))

    # With one physical network there is no wrong choice.
    _add_second_card(fabric, a, PHYSICAL_NETWORK)
    _expect_placed(fabric, a, first, a.board.mac)

    fabric.cluster.cli("port", "set", SECOND_CARD, f"--physical-network={OTHER_PHYSICAL_NETWORK}")
    _expect_hidden(fabric, a, second)
    _expect_placed(fabric, a, second, SECOND_CARD, f"--port={SECOND_CARD}")

    neutron.grant(*NETWORK_RULES)
    _expect_placed(fabric, a, first, a.board.mac)
    _expect_placed(fabric, a, second, SECOND_CARD)
    # Its physical network is null, not hidden.
    _expect_placed(fabric, a, overlay, a.board.mac)


@pytest.mark.parametrize("backend", [RoutedNeutron])
def test_routed_segments(fabric):
    """A VIF with an address on a routed network goes only to the port on its subnet's segment."""
    neutron, a = fabric.backend, fabric.available("a")
    _add_second_card(fabric, a, OTHER_PHYSICAL_NETWORK)
    subnets = neutron.create_routed_network(RED, RED_STORAGE.vlan)
    first = neutron.create_port(RED, subnet=subnets[PHYSICAL_NETWORK])
    second = neutron.create_port(RED, subnet=subnets[OTHER_PHYSICAL_NETWORK])

    neutron.grant(*NETWORK_RULES, *SEGMENT_RULES)
    _expect_placed(fabric, a, first, a.board.mac)
    _expect_placed(fabric, a, second, SECOND_CARD)
    _refused_attachment(fabric, a, second, f"--port={a.board.mac}")

    # Without one rule the subnet has no `segment_id`; without the other, no segment is listed.
    for rule in SEGMENT_RULES:
        neutron.grant(*NETWORK_RULES, rule)
        _expect_hidden(fabric, a, second)
    _expect_placed(fabric, a, second, SECOND_CARD, f"--port={SECOND_CARD}")

    # A network that is not routed needs neither rule.
    neutron.grant(*NETWORK_RULES)
    neutron.create_network(RED_BACKUP, OTHER_PHYSICAL_NETWORK)
    neutron.create_subnet(RED_BACKUP, SUBNET)
    _expect_placed(fabric, a, neutron.create_port(RED_BACKUP), SECOND_CARD)


@pytest.mark.parametrize("backend", [RoutedNeutron])
def test_deferred_address(fabric):
    """A VIF gets an address on its port's segment when it is bound. Until then, empty network data is refused."""
    neutron, a = fabric.backend, fabric.available("a")
    subnets = neutron.create_routed_network(RED, RED_STORAGE.vlan)
    _add_second_card(fabric, a, OTHER_PHYSICAL_NETWORK)
    neutron.map_host(fabric.node_id(a))
    neutron.grant(*NETWORK_RULES, *SEGMENT_RULES)
    vif = neutron.create_port(RED)
    assert neutron.port(vif)["ip_allocation"] == "deferred", "Neutron has not deferred the address"
    fabric.cluster.cli("node", "vif", "attach", a.name, vif)

    # Nova sends these empty lists for a port without an address.
    network_data = {"links": [], "networks": [], "services": []}
    _expect_not_configured(fabric, a, "routed network", _config_drive(fabric, network_data=network_data))

    fabric.order("deploy", a, *fabric.image_options("red"), _config_drive(fabric, meta_data={"hostname": "a"}))
    fabric.expect_tenant(a, RED)
    neutron.expect_bound(vif, a, fabric.node_id(a))
    addresses = neutron.port(vif)["fixed_ips"]
    assert [each["subnet_id"] for each in addresses] == [subnets[PHYSICAL_NETWORK]], f"the VIF has {addresses}"

    # The port keeps the address, although its `ip_allocation` remains `deferred`.
    network_data["links"] = [{"id": "card", "type": "phy", "ethernet_mac_address": a.board.mac}]
    address = {"ip_address": addresses[0]["ip_address"], "netmask": "255.255.255.0"}
    network_data["networks"] = [{"id": "red", "type": "ipv4", "link": "card", **address}]
    fabric.order("rebuild", a, _config_drive(fabric, network_data=network_data))
    fabric.expect_tenant(a, RED)
    assert neutron.port(vif)["fixed_ips"] == addresses, "the rebuild has changed the VIF's address"


@pytest.mark.parametrize("backend", [Neutron])
def test_ipv6_only(fabric):
    """Network boot is refused on a service network that is known to have no IPv4 subnet."""
    neutron, a = fabric.backend, fabric.available("a")
    fabric.lease(a, RED)
    neutron.create_network(RESCUING)
    neutron.create_subnet(RESCUING, "fd00:77::/64", ipv6_address_mode="dhcpv6-stateful")
    fabric.cluster.cli("cluster", "settings", neutron.setting("provisioning_network", RESCUING))
    for interface in "http", "ipxe":
        fabric.cluster.cli("node", "set", a.name, f"--boot-interface={interface}")
        _expect_not_configured(fabric, a, "IPv4 subnet")

    # Virtual media needs no DHCP options.
    fabric.cluster.cli("node", "set", a.name, "--boot-interface=redfish-virtual-media")
    _service_port(fabric, a)

    # Before version 27, Neutron hides other projects' subnets from the role `service`.
    neutron.create_subnet(RESCUING, SUBNET)
    neutron.set_policy({"get_subnet": "role:admin"})
    fabric.cluster.cli("node", "set", a.name, "--boot-interface=ipxe")
    assert dhcp_options(_service_port(fabric, a)), "the service port has no boot options"


@pytest.mark.parametrize("backend", [Neutron])
def test_tftp_name(fabric):
    """The TFTP server's name is resolved for the DHCP options in which OVN and dnsmasq take only an address."""
    # The mount namespace is private, and no name server is asked.
    hosts = "127.0.0.1 localhost\n::1 tftp.test\n10.77.0.9 tftp.test\n::1 ipv6.test\n"
    for name, text in {"hosts": hosts, "nsswitch.conf": "passwd: files\ngroup: files\nhosts: files\n"}.items():
        run("mount", "--bind", fabric.cluster.dir / fabric.cluster.write(name, text), f"/etc/{name}")
    a = fabric.available("a")
    fabric.cluster.cli("node", "set", a.name, "--boot-interface=ipxe")
    fabric.lease(a, RED)

    for name in "missing.test", "ipv6.test":
        fabric.cluster.cli("cluster", "settings", f"neutron.tftp_server={name}")
        _expect_not_configured(fabric, a, "neutron.tftp_server")

    fabric.cluster.cli("cluster", "settings", "neutron.tftp_server=tftp.test")
    options = dhcp_options(_service_port(fabric, a))
    servers = [options.get(name) for name in ("66", "150", "server-ip-address")]
    assert servers == ["tftp.test", "10.77.0.9", "10.77.0.9"], f"the service port has the options {options}"


def _add_second_card(fabric, machine, physical_network):
    """Adds a port that does not boot, so that only its physical network can attract a VIF."""
    fabric.cluster.cli("port", "set", machine.board.mac, f"--physical-network={PHYSICAL_NETWORK}", "--pxe-enabled=true")
    fabric.cluster.cli("port", "create", machine.name, SECOND_CARD, "--pxe-enabled=false")
    fabric.cluster.cli("port", "set", SECOND_CARD, f"--physical-network={physical_network}")
    fabric.set_link(SECOND_CARD, "port-second")


def _cards_with_vifs(fabric, machine):
    ports = fabric.cluster.rest("GET", f"/v1/nodes/{machine.name}/ports/detail")["ports"]
    return [port["address"] for port in ports if "tenant_vif_port_id" in port["internal_info"]]


def _expect_placed(fabric, machine, vif, card, *options):
    """Attaches the VIF, checks its port, and detaches it."""
    fabric.cluster.cli("node", "vif", "attach", machine.name, vif, *options)
    cards = _cards_with_vifs(fabric, machine)
    assert cards == [card], f"the VIF is on {cards}, and must be on {card}"
    fabric.cluster.cli("node", "vif", "detach", machine.name, vif)


def _refused_attachment(fabric, machine, vif, *options):
    result = fabric.cluster.run(
        "bessemer", "node", "vif", "attach", machine.name, vif, *options, env=fabric.cluster.client_env
    )
    cards = _cards_with_vifs(fabric, machine)
    assert not cards, f"the VIF was attached to {cards}"
    assert result.returncode == REFUSED, f"the attachment exited with {result.returncode}: {result.stderr}"
    return result.stderr


def _expect_hidden(fabric, machine, vif):
    error = _refused_attachment(fabric, machine, vif)
    assert NETWORK_RULES[0] in error, f"the error does not name the policy rule: {error}"


def _config_drive(fabric, **parts):
    return f"--config-drive={fabric.cluster.write('config-drive.json', json.dumps(parts))}"


def _expect_not_configured(fabric, machine, cause, *options):
    """Checks that a deployment fails for this cause before it changes the machine or its network."""
    neutron = fabric.backend
    fabric.begin("deploy", machine, *fabric.image_options("red"), *options)

    # Without `--wait`, because a deployment that is not stopped may wait long for its agent.
    def has_ended():
        time.sleep(POLL_SECONDS)
        return bool(machine.starts or neutron.leftovers()) or fabric.cluster.state(machine.name) == "deploy failed"

    fabric.cluster.wait_until(has_ended, "the deployment to fail")
    assert not neutron.leftovers(), f"a service port was created despite: {cause}"
    assert machine.starts == 0, f"the machine was started despite: {cause}"
    status = fabric.status(machine)
    assert status["failure_reason"] == "NETWORK_NOT_CONFIGURED", f"the deployment failed otherwise: {status}"
    assert cause in status["last_error"], f"the error does not contain `{cause}`: {status['last_error']}"
    fabric.say(status["last_error"])
    fabric.wait_for_move(machine, PARKED)


def _service_port(fabric, machine):
    """Returns the service port with which a deployment starts the machine, and aborts the deployment."""
    neutron, starts = fabric.backend, machine.starts
    # The agent never reports, and the earlier owner's system does not start instead.
    machine.stalls = True
    for disk in machine.disks.values():
        disk.erase_metadata()
    fabric.begin("deploy", machine, *fabric.image_options("red"))

    def has_started():
        time.sleep(POLL_SECONDS)
        return machine.starts > starts or fabric.cluster.state(machine.name) == "deploy failed"

    fabric.cluster.wait_until(has_started, "the machine to start")
    assert machine.starts > starts, f"the deployment has failed: {fabric.status(machine).get('last_error')}"
    (port,) = neutron.ports(f"mac_address={machine.board.mac}")
    fabric.order("abort", machine)
    fabric.wait_for_move(machine, PARKED)
    return port
