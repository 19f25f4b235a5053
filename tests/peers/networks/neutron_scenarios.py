"""The scenarios for the network interfaces `neutron` and `flat`."""

from typing import Any

from tests.testbed.checks import check

from .lab import Lab
from .machine import WiredMachine
from .neutron import Neutron
from .switch import CONDUCTORS, PARKED, PROVISIONING, RED, RED_STORAGE, SERVICE


def neutron_of(lab: Lab) -> Neutron:
    assert isinstance(lab.backend, Neutron)
    return lab.backend


def vifs(lab: Lab) -> None:
    """Detaching and attaching a VIF moves the port of an active node at once, by the CLI and by REST."""
    neutron, a = neutron_of(lab), lab.deployed("a", RED)
    (first,) = _attached(lab, a)
    expect_bound(lab, a, first)

    with a.moved_live():
        lab.cli("node", "vif", "detach", a.name, first)
        lab.wait_for_move(a, PARKED)
    lab.expect_reach(a, PARKED)
    expect_unbound(lab, a, first)
    check(_attached(lab, a) == [], "the VIF is still listed")

    second = neutron.create_port(RED_STORAGE)
    with a.moved_live():
        lab.rest("POST", f"/v1/nodes/{a.name}/vifs", {"id": second})
        lab.wait_for_move(a, RED_STORAGE)
    lab.expect_tenant(a, RED_STORAGE)
    expect_bound(lab, a, second)
    check(_attached(lab, a) == [second], "the VIF is not listed")
    check(not a.power_cuts, "the machine was powered off")

    lab.order("undeploy", a)
    lab.expect_parked(a)
    expect_unbound(lab, a, second)
    check(_attached(lab, a) == [], "undeploy left the VIF attached")


def port_group(lab: Lab) -> None:
    """A port group's VIF moves all its members. Undeploy works although the VIF has been deleted in Neutron."""
    neutron, a = neutron_of(lab), lab.available("a")
    # The second member has no cable, so its switch port is judged by its configuration.
    address, port = "52:54:00:00:0a:ff", "port-second"
    lab.switch.add_empty_port(port, PARKED.vlan)
    lab.cli("port", "create", a.name, address, "--pxe-enabled=false")
    lab.set_link(address, port)
    group = {"node_uuid": lab.node_id(a), "name": "bond", "address": a.board.mac, "mode": "active-backup"}
    lab.rest("POST", "/v1/portgroups", group)
    for member in a.board.mac, address:
        lab.cli("port", "set", member, "--portgroup=bond")
    vif = neutron.create_port(RED)
    lab.cli("node", "vif", "attach", a.name, vif, "--portgroup=bond")
    lab.order("deploy", a, *lab.image_options("red"))
    lab.expect_tenant(a, RED)
    expect_bound(lab, a, vif)
    check(lab.switch.vlans(port) == {RED.vlan}, "the second member is not on the tenant's network")

    with a.moved_live():
        neutron.call("DELETE", f"ports/{vif}")
    lab.order("undeploy", a)
    lab.expect_parked(a)
    check(lab.switch.vlans(port) == {PARKED.vlan}, "the second member is not idle")
    check(not lab.network(a).get("vifs"), f"the deleted VIF is still attached: {lab.network(a)}")


def ipxe(lab: Lab) -> None:
    """The machine boots the agent by the DHCP options of its service port, which is deleted afterwards."""
    neutron, a = neutron_of(lab), lab.available("a")
    lab.cli("node", "set", a.name, "--boot-interface=ipxe")
    leases: list[dict[str, Any]] = []

    def boot(machine: WiredMachine) -> bool:
        """Acts as Neutron's DHCP agent and as iPXE."""
        ports = neutron.ports(f"mac_address={machine.board.mac}&network_id={neutron.network_id(PROVISIONING)}")
        leases.extend(ports)
        if not ports or not (url := dhcp_options(ports[0]).get("tag:ipxe,67")):
            return False
        url += f"?mac={machine.board.mac}" if "?" not in url else ""
        script = machine.run("curl", "--noproxy", "*", "--fail", "--retry", "3", "--retry-all-errors", "-m", "5", url)
        return "vmlinuz" in script.stdout

    a.network_boot = boot
    lab.lease(a, RED)
    lab.order("deploy", a, *lab.image_options("red"))
    lab.expect_tenant(a, RED)
    check(len(leases) == 1 and leases[0]["status"] == "ACTIVE", f"the machine booted with the ports {leases}")
    options = dhcp_options(leases[0])
    check(options.get("tag:!ipxe,67") == "undionly.kpxe", f"a BIOS is not told to load iPXE: {options}")
    check(options.get("66") == CONDUCTORS, f"the TFTP server is not the conductor's host: {options}")
    (vif,) = _attached(lab, a)
    check(not dhcp_options(neutron.port(vif)), "the tenant's port has boot options")


def flat(lab: Lab) -> None:
    """With the interface `flat`, the VIF gets the machine's address and the switch is left alone."""
    neutron = neutron_of(lab)
    a = lab.enroll("a", "--network-interface=flat", wired_to=PROVISIONING, has_link=False)
    a.extra_zones = frozenset([SERVICE])
    lab.order("provide", a)
    vif = neutron.create_port(PROVISIONING, tenant="red")
    lab.cli("node", "vif", "attach", a.name, vif)
    lab.order("deploy", a, *lab.image_options("red"))
    lab.expect_probes(a, [PROVISIONING])
    port, node_id = neutron.port(vif), lab.node_id(a)
    check((port["mac_address"], port["binding:host_id"]) == (a.board.mac, node_id), f"the VIF is not bound: {port}")

    lab.order("undeploy", a)
    expect_unbound(lab, a, vif)
    check(_attached(lab, a) == [], "undeploy left the VIF attached")
    check(lab.switch.vlans(a.switch_port) == {PROVISIONING.vlan}, "the switch port has moved")
    neutron.call("DELETE", f"ports/{vif}")


def expect_bound(lab: Lab, machine: WiredMachine, vif: str) -> None:
    port, node_id = neutron_of(lab).port(vif), lab.node_id(machine)
    found = [port[key] for key in ("status", "mac_address", "binding:host_id", "binding:vnic_type")]
    check(found == ["ACTIVE", machine.board.mac, node_id, "baremetal"], f"the VIF is not bound: {port}")


def expect_unbound(lab: Lab, machine: WiredMachine, vif: str) -> None:
    port = neutron_of(lab).port(vif)
    check(not port["binding:host_id"] and not port["binding:profile"], f"the VIF is still bound: {port}")
    # Otherwise no other port of that network could be attached to this machine.
    check(port["mac_address"] != machine.board.mac, f"the VIF has kept the machine's address: {port}")


def _attached(lab: Lab, machine: WiredMachine) -> list[str]:
    """Returns the node's VIFs, on which the node's status, the REST API and the port must agree."""
    listed = [vif["id"] for vif in lab.rest("GET", f"/v1/nodes/{machine.name}/vifs")["vifs"]]
    shown = [vif["id"] for vif in lab.network(machine).get("vifs", [])]
    info = lab.rest("GET", f"/v1/nodes/{machine.name}/ports/detail")["ports"][0]["internal_info"]
    of_port = [info["tenant_vif_port_id"]] if "tenant_vif_port_id" in info else []
    check(listed == shown == of_port, f"the VIFs differ: REST {listed}, node {shown}, port {of_port}")
    return listed


def dhcp_options(port: dict[str, Any]) -> dict[str, str]:
    return {option["opt_name"]: option["opt_value"] for option in port["extra_dhcp_opts"]}
