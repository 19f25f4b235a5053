"""From the usage guide of https://github.com/CCI-MOC/esi, and the requests of its lease service esi-leap.

ESI has Neutron set all VLANs. The jobs with `vlan` do the same work by a port's `switchport`.
"""

import uuid

from tests.testbed.checks import check, check_contains

from ..facility import PUBLIC_VLAN
from ..machine import Machine
from ..scene import Scene, Source
from ..user import User, refused

source = Source("esi", "ESI")
VOLUMES = "volume/targets?detail=true"


def start_lease(s: Scene, node: Machine, lessee: User) -> None:
    s.staff.patch(node, {"properties/lease_uuid": str(uuid.uuid4()), "lessee": lessee.name})


def expire_lease(s: Scene, node: Machine) -> None:
    """esi-leap removes the lessee first, undeploys only an `active` node, and does not wait."""
    s.staff.patch(node, {"properties/lease_uuid": None, "lessee": None})
    if s.staff.get(node)["provision_state"] == "active":
        s.staff.rest("PUT", f"{node.path}/states/provision", {"target": "deleted"})


def deploy_on_own_network(node: Machine, lessee: User) -> str:
    lessee.attach(node, vif := lessee.create_vif())
    lessee.install(node, lessee.system)
    node.runs(lessee.system, lessee.network)
    return vif


def add_volume(s: Scene, node: Machine, user: User) -> str:
    volume = f"{user}-volume"
    s.staff.cli("volume target create", node, "--type=iscsi", "--boot-index=1", f"--volume-id={volume}")
    return volume


@source.job("Common Scenarios: several lessees claim one offer")
def leases_follow_without_a_gap(s: Scene) -> None:
    node, red, blue = s.node(owner=s.lab, neutron=True), s.red, s.blue
    start_lease(s, node, red)
    deploy_on_own_network(node, red)
    expire_lease(s, node)
    start_lease(s, node, blue)
    red.has_no_access(node)
    blue.settle(node)
    node.is_clean()
    deploy_on_own_network(node, blue)
    blue.reads_nothing_of(node, red)


@source.job("esi-leap: the end of a lease")
def lease_expires_before_deployment(s: Scene) -> None:
    node = s.node(owner=s.lab, neutron=True)
    start_lease(s, node, s.red)
    s.red.attach(node, s.red.create_vif())
    s.red.patch(node, {"instance_info": s.red.system.instance_info, "instance_name": f"{s.red}-host"})
    expire_lease(s, node)
    start_lease(s, node, s.blue)
    s.blue.reads_nothing_of(node, s.red)
    deploy_on_own_network(node, s.blue)


@source.job("esi-leap: the end of a lease")
def rebuild_on_the_last_lessees_network_is_refused_at_once(s: Scene) -> None:
    node = s.node(lessee=s.red, neutron=True)
    deploy_on_own_network(node, s.red)
    s.staff.lease(node, None)
    with refused("earlier tenant"):
        s.staff.cli("node rebuild", node, "--reset=config-drive", *s.staff.system.options)
    node.runs(s.red.system, s.red.network)


@source.job("esi-leap: the end of a lease")
def lease_expires_during_rescue(s: Scene) -> None:
    node = s.node(owner=s.lab, neutron=True)
    start_lease(s, node, s.red)
    deploy_on_own_network(node, s.red)
    s.red.provision(node, "rescue", rescue_password=f"{s.red}-password")
    expire_lease(s, node)
    start_lease(s, node, s.blue)
    s.blue.reads_nothing_of(node, s.red)
    s.blue.provision(node, "deleted")
    node.is_clean()
    deploy_on_own_network(node, s.blue)


@source.job("esi-leap: the end of a lease")
def each_lessee_reads_why_its_deployment_failed(s: Scene) -> None:
    node = s.node(owner=s.lab)
    for lessee in s.red, s.blue:
        start_lease(s, node, lessee)
        url = f"{s.facility.origin}/withdrawn.raw"
        lessee.set_instance_info(node, {"image_source": url, "image_checksum": "f" * 64})
        with refused("deploy failed.*withdrawn.raw"):
            lessee.provision(node, "active")
        expire_lease(s, node)
        s.staff.provision(node, "deleted")


@source.job("CLI Commands: Subleases")
def node_returns_from_sublease(s: Scene) -> None:
    node = s.node(owner=s.lab)
    start_lease(s, node, s.red)
    start_lease(s, node, s.blue)
    s.blue.install(node, s.blue.system)
    expire_lease(s, node)
    start_lease(s, node, s.red)
    s.red.settle(node)
    node.is_clean()
    s.red.install(node, s.red.system)
    node.runs(s.red.system)
    s.red.reads_nothing_of(node, s.blue)


@source.job("CLI Commands: Simple Workflow")
def lapsed_lease_is_renewed(s: Scene) -> None:
    node = s.node(owner=s.lab, lessee=s.red, vlan=s.red.vlan)
    s.red.install(node, s.red.system)
    s.lab.lease(node, None)
    s.lab.lease(node, s.red)
    s.red.rescues(node)
    node.runs(s.red.system, s.red.vlan)


@source.job("CLI Commands: Simple Workflow")
def operator_prepares_node_before_lease(s: Scene) -> None:
    node = s.node(owner=s.lab, vlan=s.red.vlan)
    s.staff.set_instance_info(node, s.staff.system.instance_info)
    volume = add_volume(s, node, s.red)
    s.staff.lease(node, s.red)
    s.red.provision(node, "active")
    node.runs(s.staff.system, s.red.vlan, has_drive=False)
    s.red.reads(node, volume, page=VOLUMES)


@source.job("Network Scenarios: Private Networks")
def next_lessee_stays_off_forgotten_vlan(s: Scene) -> None:
    returned, kept = (s.node(owner=s.lab, lessee=s.red, vlan=s.red.vlan) for _ in range(2))
    s.staff.lease(returned, s.blue)
    with refused("switchport"):
        s.blue.deploy(returned)
    s.staff.set_vlan(returned, s.blue.vlan)
    for node, lessee in (returned, s.blue), (kept, s.red):
        lessee.deploy(node)
        node.runs(lessee.system, lessee.vlan)
    check(s.red.vlan not in returned.visited_vlans, f"{returned} has been on the VLAN of {s.red}")


@source.job("Network Scenarios: Private Networks")
def vlan_is_reused_for_next_lessee(s: Scene) -> None:
    vlan = s.red.vlan
    node = s.node(owner=s.lab, lessee=s.red, vlan=vlan)
    s.red.deploy(node)
    s.red.order("undeploy", node)
    node.is_clean()
    s.staff.lease(node, s.blue)
    s.staff.set_vlan(node, vlan)
    s.blue.deploy(node)
    node.runs(s.blue.system, vlan)


@source.job("Network Scenarios: a trunk of a public and a private network")
def lessees_share_only_the_public_vlan(s: Scene) -> None:
    nodes = {lessee: s.node(owner=s.lab, lessee=lessee, vlan=PUBLIC_VLAN) for lessee in (s.red, s.blue)}
    for lessee, node in nodes.items():
        lessee.deploy(node)
        s.staff.cli("port set", node.mac, f"--switchport=trunk/native_vlan={PUBLIC_VLAN}/allowed_vlans={lessee.vlan}")
    for lessee, node in nodes.items():
        node.moves_to(PUBLIC_VLAN, lessee.vlan)
        node.runs(lessee.system, PUBLIC_VLAN, lessee.vlan)


@source.job("Network Scenarios: Direct Connection")
def lessee_moves_to_external_network(s: Scene) -> None:
    node = s.node(owner=s.lab, lessee=s.red, neutron=True)
    s.facility.neutron.network("external", "service")
    s.red.cli("node vif detach", node, deploy_on_own_network(node, s.red))
    s.red.cli("node vif attach", node, s.red.create_vif("external"))
    node.moves_to("external")
    node.runs(s.red.system, "external")
    check(node.boots() == 1, "the move has restarted the system")


@source.job("CLI Commands: Resource Isolation and Sharing, Volumes")
def volume_stays_private_after_lease(s: Scene) -> None:
    node = s.node(owner=s.lab, lessee=s.red)
    volume = add_volume(s, node, s.red)
    s.red.deploy(node)
    s.red.reads(node, volume, page=VOLUMES)
    s.red.order("undeploy", node)
    s.lab.lease(node, s.blue)
    s.blue.reads_nothing_of(node, s.red)
    s.staff.reads(node, volume, page=VOLUMES)


@source.job("CLI Commands: Resource Isolation and Sharing, the transfer of a volume")
def system_is_transferred_with_its_volume(s: Scene) -> None:
    node = s.node(owner=s.lab, lessee=s.red)
    volume = add_volume(s, node, s.red)
    s.red.deploy(node)
    s.lab.lease(node, s.blue, "--keep-system")
    s.blue.reads(node, volume, page=VOLUMES)
    check_contains(s.blue.cli("node show -o json", node), s.red.system.url, "the node")
    s.red.has_no_access(node)
    node.runs(s.red.system)
