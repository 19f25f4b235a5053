"""From https://docs.openstack.org/ironic/latest/admin/secure-rbac.html."""

from tests.testbed.checks import check, check_contains

from ..machine import DISK_BYTES
from ..scene import Scene, Source
from ..user import refused

source = Source("rbac", "Ironic, Secure RBAC")
UNCLEANED = "has not been cleaned"


@source.job("The trust model: a lessee controls the power")
def lessee_switches_power(s: Scene) -> None:
    node = s.node(owner=s.lab, lessee=s.red, vlan=s.red.vlan)
    s.red.deploy(node)
    s.red.order("power off", node)
    check(node.read("power") == "off", "the machine is still on")
    s.red.order("power on", node)
    s.red.order("power reboot", node)
    check(node.boots() == 3, f"the system has booted {node.boots()} times")
    node.runs(s.red.system, s.red.vlan)


@source.job("How Project Scoped Works: a lessee rebuilds")
def lessee_upgrades_its_system(s: Scene) -> None:
    node = s.node(owner=s.lab, lessee=s.red, vlan=s.red.vlan)
    s.red.install(node, s.red.system)
    s.red.install(node, s.red.upgrade, "rebuild")
    node.runs(s.red.upgrade, s.red.vlan)


@source.job("The trust model: a lessee updates `extra`")
def lessee_keeps_notes(s: Scene) -> None:
    node = s.node(owner=s.lab, lessee=s.red)
    s.lab.patch(node, {"extra/rack": f"{s.lab}-rack"})
    s.red.cli("node set", node, f"--extra=purpose={s.red}-web")
    s.red.patch(node, {"extra/purpose": f"{s.red}-database"})
    with refused("status 403"):
        s.red.patch(node, {"extra/rack": f"{s.red}-rack"})
    s.red.reads(node, f"{s.red}-database")
    check_contains(s.lab.lease(node, s.blue), "purpose", "the warning")
    s.blue.reads_nothing_of(node, s.red)
    s.lab.reads(node, f"{s.lab}-rack")


@source.job("The trust model: a lessee attaches virtual media")
def node_is_cleaned_after_lessees_medium(s: Scene) -> None:
    node = s.node(owner=s.lab, lessee=s.red)
    s.red.order("media", node, f"--attach={s.red.system.url}")
    check(node.read("cd"), "the drive is empty")
    s.red.order("media", node, "--detach")
    s.lab.lease(node, s.blue)
    for user in s.staff, s.blue:
        check_contains(user.warnings(node), UNCLEANED, f"the warnings for {user}")
    s.lab.provision(node, "manage")
    s.lab.provision(node, "provide")
    check(UNCLEANED not in s.blue.warnings(node), "the warning outlasts the cleaning")
    s.blue.deploy(node)
    node.runs(s.blue.system)
    s.blue.reads_nothing_of(node, s.red)


@source.job("Field value visibility restrictions")
def owner_changes_bmc_login_during_lease(s: Scene) -> None:
    node, login, password = s.node(owner=s.lab, lessee=s.red), f"{s.lab}-login", f"{s.lab}-password"
    s.lab.patch(node, {"driver_info/fake_username": login, "driver_info/fake_password": password})
    s.lab.reads(node, login)
    s.lab.reads_nothing_of(node, password)
    s.red.reads_nothing_of(node, s.lab)
    s.red.order("power on", node)
    check(node.read("power") == "on", "the machine is still off")


@source.job("Supported Endpoints: ports")
def lessee_looks_up_its_ports(s: Scene) -> None:
    node, other = s.node(owner=s.lab, lessee=s.red), s.node(owner=s.lab, lessee=s.blue)
    for text in str(s.red.rest("GET", "/v1/ports")), s.red.cli("port list"), s.red.cli("port list --node", node.name):
        check(node.mac in text and other.mac not in text, f"expected only {node.mac}: {text}")


@source.job("How Project Scoped Works: roles within a project")
def reader_follows_its_projects_node(s: Scene) -> None:
    node, reader = s.node(owner=s.lab, lessee=s.red), s.member("red", "reader")
    s.red.install(node, s.red.system)
    reader.lists(node, query="provision_state=active")
    with refused("status 403"):
        reader.provision(node, "deleted")
    node.runs(s.red.system)


@source.job("Allocations")
def lessee_allocates_node_that_owner_had_reserved(s: Scene) -> None:
    node, wanted = s.node(owner=s.lab), f"--resource-class={s.resource_class}"
    s.lab.cli("allocation create", wanted, f"--name={s.lab}-job")
    s.lab.lease(node, s.red)
    s.red.cli("allocation create", wanted, f"--name={s.red}-job")
    s.red.deploy(node, f"--allocation={s.red}-job")
    with refused("allocation"):
        s.lab.order("undeploy", node, f"--allocation={s.lab}-job")
    node.runs(s.red.system)


@source.job("Allocations: an operator names the allocation's owner")
def late_end_of_job_spares_next_lessee(s: Scene) -> None:
    node, job = s.node(), f"{s.red}-job"
    s.staff.cli("allocation create", f"--resource-class={s.resource_class}", f"--name={job}", f"--owner={s.red}")
    warning = s.staff.lease(node, s.blue)
    s.blue.deploy(node)
    with refused("allocation"):
        s.staff.order("undeploy", node, f"--allocation={job}")
    node.runs(s.blue.system)
    check_contains(warning, "allocation", "the warning")


@source.job("Can I, a project admin, create a node?")
def project_admin_enrolls_by_cli(s: Scene) -> None:
    node, admin = s.machine(), s.member("lab", "admin")
    s.facility.grant_hardware(admin.name, "enroll")
    hardware = ["--driver=fake", f"--driver-info=disk_bytes={DISK_BYTES}", f"--port={node.mac}"]
    admin.cli("node create", f"--name={node}", f"--id={node.id}", *hardware)
    s.staff.lists(node, query=f"owner={admin}")
    admin.order("manage", node)
    admin.order("provide", node)
    admin.deploy(node)
    node.runs(admin.system)


@source.job("Can I, a project admin, create a node?")
def project_admin_enrolls_by_rest(s: Scene) -> None:
    node, admin = s.machine(), s.member("lab", "admin")
    s.facility.grant_hardware(admin.name, "enroll")
    hardware = {"driver": "fake", "driver_info": {"disk_bytes": DISK_BYTES}}
    admin.rest("POST", "/v1/nodes", {"name": node.name, "uuid": node.id} | hardware)
    admin.rest("POST", "/v1/ports", {"node_uuid": node.id, "address": node.mac})
    admin.provision(node, "manage")
    admin.provision(node, "provide")
    admin.patch(node, {"lessee": s.red.name})
    s.red.deploy(node)
    node.runs(s.red.system)


@source.job("Can I, a project admin, create a node?")
def project_admin_gets_only_what_is_granted(s: Scene) -> None:
    admin, own, other = s.member("lab", "admin"), s.node(owner=s.lab), s.node(owner=s.red)
    with refused("projects.hardware"):
        admin.cli("node create --driver=fake")
    s.facility.grant_hardware(admin.name, "enroll")
    with refused("not limited to a project"):
        s.lab.cli("node create --driver=fake")
    for field, value in ("owner", s.red.name), ("automated_clean", False), ("conductor_group", "other"):
        with refused(f"status 403.*{field}"):
            admin.rest("POST", "/v1/nodes", {"driver": "fake", field: value})
    with refused("port_address"):
        admin.cli("port set", own.mac, "--address=02:00:00:ff:ff:ff")
    s.facility.grant_hardware(admin.name, "port_address")
    with refused("more than the address"):
        admin.set_vlan(own, s.red.vlan)
    with refused("status 404"):
        admin.rest("PATCH", f"/v1/ports/{other.mac}", [{"op": "replace", "path": "/address", "value": other.mac}])


@source.job("The trust model: an owner's admin manages ports")
def project_admin_replaces_network_cards(s: Scene) -> None:
    admin = s.member("lab", "admin")
    s.facility.grant_hardware(admin.name, "port_address")
    nodes = [s.node(owner=admin, lessee=s.red, vlan=s.red.vlan) for _ in range(2)]
    ports = [admin.get(node, "ports")["ports"][0]["uuid"] for node in nodes]
    for node in nodes:
        node.install_card()
    admin.cli("port set", ports[0], f"--address={nodes[0].mac}")
    admin.rest("PATCH", f"/v1/ports/{ports[1]}", [{"op": "replace", "path": "/address", "value": nodes[1].mac}])
    s.red.deploy(*nodes)
    for node in nodes:
        s.red.reads(node, node.mac, page="ports")
        node.runs(s.red.system, s.red.vlan)


@source.job("What is the difference between an owner and lessee?")
def owner_revokes_lease_and_uses_node(s: Scene) -> None:
    node = s.node(owner=s.lab, lessee=s.red)
    s.red.deploy(node)
    s.lab.lease(node, None)
    s.red.has_no_access(node)
    node.runs(s.red.system)
    s.lab.order("undeploy", node)
    node.is_clean()
    s.lab.deploy(node)
    node.runs(s.lab.system)


@source.job("How do I assign a lessee?")
def owner_leases_node_that_it_had_prepared(s: Scene) -> None:
    node = s.node(owner=s.lab)
    s.lab.set_instance_info(node, s.lab.system.instance_info | {"configdrive": s.lab.system.config_drive})
    s.lab.lease(node, s.red)
    s.red.reads_nothing_of(node, s.lab)
    s.red.set_instance_info(node, s.red.system.instance_info)
    s.red.provision(node, "active")
    node.runs(s.red.system, has_drive=False)


@source.job("How Project Scoped Works: a lessee undeploys")
def automatic_lessee_waits_for_its_undeployment(s: Scene) -> None:
    node = s.node(owner=s.lab)
    s.staff.lease(node, s.red, "--automatic-lessee=true")
    s.red.deploy(node)
    s.red.order("undeploy", node)
    s.red.has_no_access(node)


@source.job("The trust model: the site manages ports")
def operator_confirms_vlan_by_rest(s: Scene) -> None:
    node = s.node(owner=s.lab, lessee=s.red, vlan=s.blue.vlan)
    check_contains(s.staff.lease(node, s.blue), "set it again", "the warning")
    port = s.staff.rest("GET", f"/v1/ports/{node.mac}")
    same = {"op": "add", "path": "/extra/switchport", "value": port["extra"]["switchport"]}
    s.staff.rest("PATCH", f"/v1/ports/{port['uuid']}", [same])
    s.blue.deploy(node)
    node.runs(s.blue.system, s.blue.vlan)
