"""The requests of metalsmith's `Provisioner` (https://docs.openstack.org/metalsmith/), with a project's token."""

from dataclasses import replace

from tests.testbed.checks import check, check_contains

from ..facility import System
from ..machine import Machine
from ..scene import Scene, Source
from ..user import User, refused

source = Source("metalsmith", "metalsmith")
CREATED, ATTACHED = "metalsmith_created_ports", "metalsmith_attached_ports"


def reserve(s: Scene, user: User, expected: Machine) -> None:
    """The allocation has the name of the host."""
    user.rest("POST", "/v1/allocations", {"name": f"{user}-host", "resource_class": s.resource_class})
    allocation = user.rest("GET", f"/v1/allocations/{user}-host")
    check(allocation["node_uuid"] == expected.id, f"{expected} was not allocated: {allocation}")


def provision(user: User, node: Machine, system: System) -> str:
    user.attach(node, vif := user.create_vif())
    info = system.instance_info | {"display_name": f"{user}-host", "capabilities": {"boot_option": "local"}}
    notes = {f"extra/{key}": [vif] for key in (CREATED, ATTACHED)}
    user.patch(node, {f"instance_info/{key}": value for key, value in info.items()} | notes)
    results = user.get(node, "validate")
    check(all(results[it]["result"] for it in ("boot", "deploy", "power")), f"validation: {results}")
    user.provision(node, "active", configdrive=system.config_drive)
    node.runs(system, user.network)
    return vif


def unprovision(user: User, node: Machine) -> None:
    """It finds its Neutron ports by its notes on the node."""
    notes = user.get(node)["extra"]
    for vif in notes[ATTACHED]:
        user.rest("DELETE", f"{node.path}/vifs/{vif}")
    for vif in notes[CREATED]:
        user.facility.neutron.delete_port(vif)
    user.patch(node, {f"extra/{key}": None for key in (CREATED, ATTACHED)})
    user.provision(node, "deleted")
    node.is_clean()
    check(not user.rest("GET", "/v1/allocations")["allocations"], "the allocation outlasts the instance")


@source.job("provision_node, list_instances and unprovision_node")
def owner_deploys_and_undeploys(s: Scene) -> None:
    node = s.node(owner=s.lab, neutron=True)
    reserve(s, s.lab, node)
    provision(s.lab, node, s.lab.system)
    s.lab.lists(node, query="associated=true")
    unprovision(s.lab, node)


@source.job("provision_node, list_instances and unprovision_node")
def lessee_deploys_and_undeploys(s: Scene) -> None:
    node = s.node(owner=s.lab, lessee=s.red, neutron=True)
    reserve(s, s.red, node)
    provision(s.red, node, s.red.system)
    s.red.lists(node, query="associated=true")
    unprovision(s.red, node)


@source.job("reserve_node")
def projects_reserve_their_own_nodes(s: Scene) -> None:
    nodes = {lessee: s.node(owner=s.lab, lessee=lessee) for lessee in (s.red, s.blue)}
    reserve(s, s.lab, s.node(owner=s.lab))
    for lessee, node in reversed(nodes.items()):
        reserve(s, lessee, node)
    s.red.reads_nothing_of(nodes[s.red], s.blue, s.lab)


@source.job("reserve_node")
def reservation_ends_with_lease(s: Scene) -> None:
    node = s.node(owner=s.lab, lessee=s.red)
    reserve(s, s.red, node)
    s.red.set_instance_info(node, {"display_name": f"{s.red}-host"})
    check_contains(s.lab.lease(node, s.blue), "display_name", "the warning")
    reserve(s, s.blue, node)
    s.blue.reads_nothing_of(node, s.red)


@source.job("unprovision_node after a failure")
def lessee_corrects_mistyped_image(s: Scene) -> None:
    node = s.node(owner=s.lab, lessee=s.red, neutron=True)
    reserve(s, s.red, node)
    with refused("deploy failed.*typo"):
        provision(s.red, node, replace(s.red.system, url=f"{s.red.system.url}.typo"))
    unprovision(s.red, node)
    reserve(s, s.red, node)
    provision(s.red, node, s.red.system)


@source.job("provision_node on a node with an earlier instance's notes")
def next_lessee_follows_abandoned_instance(s: Scene) -> None:
    node = s.node(owner=s.lab, lessee=s.red, neutron=True)
    reserve(s, s.red, node)
    provision(s.red, node, s.red.system)
    s.lab.lease(node, s.blue)
    s.blue.reads_nothing_of(node, s.red)
    s.lab.provision(node, "deleted")
    node.is_clean()
    reserve(s, s.blue, node)
    provision(s.blue, node, s.blue.system)
    s.blue.reads_nothing_of(node, s.red)


@source.job("show_instance and unprovision_node")
def renamed_project_keeps_its_instance(s: Scene) -> None:
    node, renamed = s.node(owner=s.lab, lessee=s.red, neutron=True), s.member("crimson")
    reserve(s, s.red, node)
    vif = provision(s.red, node, s.red.system)
    s.staff.lease(node, renamed, "--keep-system")
    check(renamed.rest("GET", f"/v1/allocations/{s.red}-host")["node_uuid"] == node.id, "the allocation has no node")
    renamed.reads(node, s.red.system.url, f"{s.red}-host")
    renamed.reads(node, vif, page="vifs")
    node.runs(s.red.system, s.red.network)
    unprovision(renamed, node)
