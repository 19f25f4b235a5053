"""The tests for the network interfaces `neutron` and `flat`."""

import pytest

from .neutron import Neutron, dhcp_options
from .switch import CONDUCTORS, PARKED, PROVISIONING, RED, RED_STORAGE, SERVICE

pytestmark = [pytest.mark.full(shard=12), pytest.mark.parallel, pytest.mark.parametrize("backend", [Neutron])]


def test_vifs(fabric):
    """Detaching and attaching a VIF moves the port of an active node at once, by the CLI and by REST."""
    neutron, a = fabric.backend, fabric.deployed("a", RED)
    (first,) = _attached(fabric, a)
    neutron.expect_bound(first, a, fabric.node_id(a))

    with a.moved_live():
        fabric.cluster.cli("node", "vif", "detach", a.name, first)
        fabric.wait_for_move(a, PARKED)
    fabric.expect_reach(a, PARKED)
    neutron.expect_unbound(first, a)
    assert _attached(fabric, a) == [], "the VIF is still listed"

    second = neutron.create_port(RED_STORAGE)
    with a.moved_live():
        fabric.cluster.rest("POST", f"/v1/nodes/{a.name}/vifs", {"id": second})
        fabric.wait_for_move(a, RED_STORAGE)
    fabric.expect_tenant(a, RED_STORAGE)
    neutron.expect_bound(second, a, fabric.node_id(a))
    assert _attached(fabric, a) == [second], "the VIF is not listed"
    assert not a.power_cuts, "the machine was powered off"

    fabric.order("undeploy", a)
    fabric.expect_parked(a)
    neutron.expect_unbound(second, a)
    assert _attached(fabric, a) == [], "undeploy left the VIF attached"


def test_port_group(fabric):
    """A port group's VIF moves all its members. Undeploy works although the VIF has been deleted in Neutron."""
    neutron, a = fabric.backend, fabric.available("a")
    # The second member has no cable, so its switch port is judged by its configuration.
    address, port = "52:54:00:00:0a:ff", "port-second"
    fabric.switch.add_empty_port(port, PARKED.vlan)
    fabric.cluster.cli("port", "create", a.name, address, "--pxe-enabled=false")
    fabric.set_link(address, port)
    group = {"node_uuid": fabric.node_id(a), "name": "bond", "address": a.board.mac, "mode": "active-backup"}
    fabric.cluster.rest("POST", "/v1/portgroups", group)
    for member in a.board.mac, address:
        fabric.cluster.cli("port", "set", member, "--portgroup=bond")
    vif = neutron.create_port(RED)
    fabric.cluster.cli("node", "vif", "attach", a.name, vif, "--portgroup=bond")
    fabric.order("deploy", a, *fabric.image_options("red"))
    fabric.expect_tenant(a, RED)
    neutron.expect_bound(vif, a, fabric.node_id(a))
    assert fabric.switch.vlans(port) == {RED.vlan}, "the second member is not on the tenant's network"

    with a.moved_live():
        neutron.call("DELETE", f"ports/{vif}")
    fabric.order("undeploy", a)
    fabric.expect_parked(a)
    assert fabric.switch.vlans(port) == {PARKED.vlan}, "the second member is not idle"
    assert not fabric.network(a).get("vifs"), f"the deleted VIF is still attached: {fabric.network(a)}"


def test_ipxe(fabric):
    """The machine boots the agent by the DHCP options of its service port, which is deleted afterwards."""
    neutron, a = fabric.backend, fabric.available("a")
    fabric.cluster.cli("node", "set", a.name, "--boot-interface=ipxe")
    leases = []

    def boot(machine):
        """Acts as Neutron's DHCP agent and as iPXE."""
        ports = neutron.ports(f"mac_address={machine.board.mac}&network_id={neutron.network_id(PROVISIONING)}")
        leases.extend(ports)
        if not ports or not (url := dhcp_options(ports[0]).get("tag:ipxe,67")):
            return False
        url += f"?mac={machine.board.mac}" if "?" not in url else ""
        script = machine.run("curl", "--noproxy", "*", "--fail", "--retry", "3", "--retry-all-errors", "-m", "5", url)
        return "vmlinuz" in script.stdout

    a.network_boot = boot
    fabric.lease(a, RED)
    fabric.order("deploy", a, *fabric.image_options("red"))
    fabric.expect_tenant(a, RED)
    assert len(leases) == 1 and leases[0]["status"] == "ACTIVE", f"the machine booted with the ports {leases}"
    options = dhcp_options(leases[0])
    assert options.get("tag:!ipxe,67") == "undionly.kpxe", f"a BIOS is not told to load iPXE: {options}"
    assert options.get("66") == CONDUCTORS, f"the TFTP server is not the conductor's host: {options}"
    (vif,) = _attached(fabric, a)
    assert not dhcp_options(neutron.port(vif)), "the tenant's port has boot options"


def test_flat(fabric):
    """With the interface `flat`, the VIF gets the machine's address and the switch is left alone."""
    neutron = fabric.backend
    a = fabric.enroll("a", "--network-interface=flat", wired_to=PROVISIONING, has_link=False)
    a.extra_zones = frozenset([SERVICE])
    fabric.order("provide", a)
    vif = neutron.create_port(PROVISIONING, tenant="red")
    fabric.cluster.cli("node", "vif", "attach", a.name, vif)
    fabric.order("deploy", a, *fabric.image_options("red"))
    fabric.expect_probes(a, [PROVISIONING])
    port, node_id = neutron.port(vif), fabric.node_id(a)
    assert (port["mac_address"], port["binding:host_id"]) == (a.board.mac, node_id), f"the VIF is not bound: {port}"

    fabric.order("undeploy", a)
    neutron.expect_unbound(vif, a)
    assert _attached(fabric, a) == [], "undeploy left the VIF attached"
    assert fabric.switch.vlans(a.switch_port) == {PROVISIONING.vlan}, "the switch port has moved"
    neutron.call("DELETE", f"ports/{vif}")


def _attached(fabric, machine):
    """Returns the node's VIFs, on which the node's status, the REST API and the port must agree."""
    listed = [vif["id"] for vif in fabric.cluster.rest("GET", f"/v1/nodes/{machine.name}/vifs")["vifs"]]
    shown = [vif["id"] for vif in fabric.network(machine).get("vifs", [])]
    info = fabric.cluster.rest("GET", f"/v1/nodes/{machine.name}/ports/detail")["ports"][0]["internal_info"]
    of_port = [info["tenant_vif_port_id"]] if "tenant_vif_port_id" in info else []
    assert listed == shown == of_port, f"the VIFs differ: REST {listed}, node {shown}, port {of_port}"
    return listed
