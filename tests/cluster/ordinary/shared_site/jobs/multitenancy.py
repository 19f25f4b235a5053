"""From https://docs.openstack.org/ironic/latest/admin/node-multitenancy.html.

In Ironic, a project has a node's running system as soon as `owner` or `lessee` names it. The jobs are the occasions
for such an edit. Where it takes a system from another project, Bessemer needs `--keep-system`.
"""

from tests.testbed.checks import check

from ..scene import Scene, Source
from ..user import refused

source = Source("multitenancy", "Ironic, Node Multi-Tenancy")
SETTING = "Setting the Owner and Lessee"


@source.job(SETTING)
def projects_list_their_nodes(s: Scene) -> None:
    owned, leased = s.node(), s.node()
    s.staff.cli("node set", owned, leased, f"--owner={s.lab}")
    s.staff.lease(leased, s.red)
    s.lab.lists(owned, leased)
    s.lab.lists(leased, query=f"lessee={s.red}")
    s.red.lists(leased)
    s.red.has_no_access(owned)
    s.blue.lists()


@source.job(SETTING)
def first_owner_gets_running_system(s: Scene) -> None:
    node = s.node(vlan=s.lab.vlan)
    s.staff.install(node, s.staff.system)
    s.staff.cli("node set", node, f"--owner={s.lab}")
    s.lab.reads(node, s.staff.system.url)
    node.disk.write_user_data()
    s.lab.order("rebuild", node)
    node.runs(s.staff.system, s.lab.vlan)


@source.job(SETTING)
def first_lessee_rescues_running_system(s: Scene) -> None:
    node = s.node(vlan=s.red.vlan)
    s.staff.install(node, s.staff.system)
    s.staff.lease(node, s.red)
    s.red.rescues(node)
    node.runs(s.staff.system, s.red.vlan)
    s.red.reads_nothing_of(node, s.staff)


@source.job("Trust Model: a lessee reprovisions")
def first_lessee_rebuilds_by_cli(s: Scene) -> None:
    node = s.node(vlan=s.red.vlan)
    s.staff.deploy(node)
    s.staff.lease(node, s.red)
    s.red.order("rebuild", node, *s.red.system.image_options)
    node.runs(s.red.system, s.red.vlan, has_drive=False)
    s.red.reads_nothing_of(node, s.staff)


@source.job("Trust Model: a lessee reprovisions")
def first_lessee_rebuilds_by_rest(s: Scene) -> None:
    node = s.node(owner=s.lab)
    s.lab.set_instance_info(node, {"display_name": f"{s.lab}-host"})
    s.lab.install(node, s.lab.system)
    s.lab.patch(node, {"lessee": s.red.name})
    s.red.install(node, s.red.system, "rebuild")
    node.runs(s.red.system)
    s.red.reads(node, s.red.system.url)
    s.red.reads_nothing_of(node, s.lab)


@source.job("Trust Model: an owner leases to other projects")
def owner_leases_running_cluster(s: Scene) -> None:
    nodes = [s.node(owner=s.lab, vlan=s.lab.vlan) for _ in range(2)]
    s.lab.deploy(*nodes)
    s.lab.cli("node set", *nodes, f"--lessee={s.red}", "--keep-system")
    s.red.rescues(nodes[0])
    nodes[1].disk.write_user_data()
    s.red.order("rebuild", nodes[1])
    for node in nodes:
        node.runs(s.lab.system, s.lab.vlan)


@source.job(SETTING)
def mistyped_lessee_is_corrected(s: Scene) -> None:
    node = s.node(owner=s.lab, vlan=s.red.vlan)
    s.staff.deploy(node)
    s.staff.lease(node, f"{s.red}x")
    s.staff.lease(node, s.red, "--keep-system")
    s.red.rescues(node)
    node.runs(s.staff.system, s.red.vlan)


@source.job(SETTING)
def lease_of_wrong_node_is_undone(s: Scene) -> None:
    running, spare = (s.node(owner=s.lab, vlan=s.lab.vlan) for _ in range(2))
    s.lab.deploy(running)
    s.staff.lease(running, s.red)
    s.staff.lease(running, None, "--keep-system")
    s.red.has_no_access(running)
    s.lab.deploy(spare)
    for node in running, spare:
        node.runs(s.lab.system, s.lab.vlan)


@source.job(SETTING)
def mistyped_owner_is_corrected(s: Scene) -> None:
    node = s.node(owner=s.lab)
    s.lab.install(node, s.lab.system)
    history = [entry["uuid"] for entry in s.lab.get(node, "history")["history"]]
    check(history, "the deployment has left no history")
    s.staff.cli("node set", node, f"--owner={s.lab}x")
    s.staff.cli("node set", node, f"--owner={s.lab}", "--keep-system")
    s.lab.reads(node, *history, page="history")
    s.lab.reads(node, s.lab.system.url)
    node.runs(s.lab.system)


@source.job("Trust Model: a dedicated project should own the nodes")
def nodes_move_to_dedicated_owner(s: Scene) -> None:
    node = s.node(owner=s.lab, vlan=s.lab.vlan)
    s.lab.install(node, s.lab.system)
    history = [entry["uuid"] for entry in s.lab.get(node, "history")["history"]]
    s.staff.cli("node set", node, f"--owner={s.institute}", "--keep-system")
    s.lab.has_no_access(node)
    s.institute.reads(node, *history, page="history")
    node.disk.write_user_data()
    s.institute.order("rebuild", node)
    node.runs(s.lab.system, s.lab.vlan)


@source.job(SETTING)
def system_is_handed_over_after_the_lease(s: Scene) -> None:
    node = s.node(lessee=s.red, vlan=s.red.vlan)
    s.red.deploy(node)
    s.staff.patch(node, {"lessee": s.blue.name})
    s.blue.cannot_rescue(node)
    s.staff.lease(node, s.blue, "--keep-system")
    s.blue.rescues(node)
    node.runs(s.red.system, s.red.vlan)


@source.job(SETTING)
def owner_changes_during_lease(s: Scene) -> None:
    node = s.node(owner=s.lab, lessee=s.red, neutron=True)
    s.red.attach(node, s.red.create_vif())
    s.red.set_instance_info(node, s.red.system.instance_info)
    s.staff.cli("node set", node, f"--owner={s.institute}")
    s.red.provision(node, "active", configdrive=s.red.system.config_drive)
    node.runs(s.red.system, s.red.network)
    s.lab.has_no_access(node)


@source.job(SETTING)
def used_node_is_sold(s: Scene) -> None:
    node = s.node(owner=s.lab)
    s.lab.install(node, s.lab.system)
    s.staff.cli("node set", node, f"--owner={s.institute}")
    s.institute.cannot_rescue(node)
    s.institute.order("undeploy", node)
    node.is_clean()
    s.institute.deploy(node)
    node.runs(s.institute.system)
    s.institute.reads_nothing_of(node, s.lab)


@source.job(SETTING)
def operator_reinstalls_for_next_lessee(s: Scene) -> None:
    node, zone = s.node(owner=s.lab, lessee=s.red), "--meta-data=availability_zone=east"
    s.staff.order("deploy", node, *s.red.system.options, zone)
    s.staff.lease(node, s.blue)
    s.staff.order("undeploy", node)
    s.staff.order("deploy", node, *s.blue.system.options, zone)
    s.blue.rescues(node)
    node.runs(s.blue.system)
    s.blue.reads_nothing_of(node, s.red)


@source.job(SETTING)
def lessee_reads_its_history_and_is_told_its_limits(s: Scene) -> None:
    node = s.node(owner=s.lab, lessee=s.red)
    s.red.deploy(node)
    check("deploy" in s.red.cli("node history", node), "the history lacks the lessee's deployment")
    with refused("--offline"):
        s.red.cli("token issue", "colleague", "--role=operator", f"--project={s.red}")
    with refused("cannot upload"):
        s.red.cli("node rebuild", node, f"--image={__file__}")


@source.job(SETTING)
def new_owner_is_warned_of_protected_disks(s: Scene) -> None:
    node = s.node(owner=s.lab)
    s.lab.patch(node, {"properties/skip_block_devices": [{"serial": "DATA"}]})
    output = s.staff.cli("node set", node, f"--owner={s.institute}")
    check("skip_block_devices" in output, f"the change has no warning: {output}")
