"""The requests of Nova's Ironic driver, which has a token without a project. A URL replaces the Glance image.

Nova names an instance's project in `instance_info.project_id`. By default, Ironic makes that project the lessee
until the instance is deleted: see "How do I assign a lessee?" in its Secure RBAC guide.
"""

import uuid

from tests.peers.takeover.mock_ironic import Ironic
from tests.testbed.checks import check
from tests.testbed.redfish import Json

from ....model.disks import image
from ..machine import DISK_BYTES, Machine
from ..scene import Scene, Source
from ..user import User, refused

source = Source("nova", "Nova's Ironic driver")


def instance_info(project: User) -> Json:
    flavor = {"vcpus": "2", "memory_mb": "4096", "swap_mb": "0"}
    return project.system.instance_info | flavor | {"project_id": project.name, "display_name": f"{project}-server"}


def spawn(s: Scene, node: Machine, project: User, **overrides: str) -> None:
    networks = [project.network] if s.staff.get(node)["network_interface"] == "neutron" else []
    s.staff.patch(node, {"instance_uuid": str(uuid.uuid4())})
    for network in networks:
        s.staff.attach(node, project.create_vif(network))
    s.staff.set_instance_info(node, instance_info(project) | overrides)
    results = s.staff.get(node, "validate")
    check(all(results[it]["result"] for it in ("deploy", "power")), f"validation: {results}")
    s.staff.provision(node, "active", configdrive=project.system.config_drive)
    node.runs(project.system, *networks)


def destroy(s: Scene, node: Machine) -> None:
    s.staff.provision(node, "deleted")
    node.is_clean()


def import_instance(s: Scene, project: User, *, is_automatic: bool) -> Machine:
    """Imports a node from Ironic that runs an instance of its lessee."""
    node, ironic = s.machine(), Ironic(s)
    node.disk.write(0, image(project.system.build))
    (node.dir / "power").write_text("on")
    (node.dir / "boot_device").write_text("disk")
    ironic.add(
        "nodes",
        uuid=node.id,
        name=node.name,
        driver="fake-hardware",
        driver_info={"disk_bytes": DISK_BYTES},
        driver_internal_info={"automatic_lessee": True} if is_automatic else {},
        network_interface="noop",
        provision_state="active",
        power_state="power on",
        instance_uuid=str(uuid.uuid4()),
        instance_info=instance_info(project),
        lessee=project.name,
        properties={},
        extra={},
    )
    ironic.add("ports", node_uuid=node.id, address=node.mac, pxe_enabled=True)
    s.cluster.cli("import", "ironic", f"--url={ironic.url}")
    s.points.after("import ironic")
    node.runs(project.system, has_drive=False)
    project.reads(node, f"{project}-server")
    return node


@source.job("spawn and destroy, without an automatic lessee")
def projects_use_only_nova(s: Scene) -> None:
    node = s.node(neutron=True)
    for project in s.red, s.blue:
        spawn(s, node, project)
        project.has_no_access(node)
        destroy(s, node)


@source.job("destroy of an instance that Ironic deployed")
def imported_lessee_ends_with_instance(s: Scene) -> None:
    node = import_instance(s, s.red, is_automatic=True)
    destroy(s, node)
    spawn(s, node, s.blue)
    s.red.has_no_access(node)


@source.job("destroy of an instance that Ironic deployed")
def imported_permanent_lessee_stays(s: Scene) -> None:
    node = import_instance(s, s.red, is_automatic=False)
    destroy(s, node)
    s.red.install(node, s.red.upgrade)
    node.runs(s.red.upgrade)


@source.job("destroy of an instance that Ironic deployed")
def imported_lessee_is_marked_later(s: Scene) -> None:
    node = import_instance(s, s.red, is_automatic=False)
    s.staff.cli("node set", node, "--automatic-lessee=true")
    s.red.lists(node)
    destroy(s, node)
    s.red.has_no_access(node)


@source.job("spawn and destroy", automatic_lessee=True)
def lessee_follows_instance(s: Scene) -> None:
    node = s.node(owner=s.lab, neutron=True)
    spawn(s, node, s.red)
    s.red.reads(node, f"{s.red}-server")
    destroy(s, node)
    s.red.has_no_access(node)
    spawn(s, node, s.blue)
    s.red.has_no_access(node)
    s.blue.reads_nothing_of(node, s.red)


@source.job("rebuild", automatic_lessee=True)
def lessee_outlasts_rebuild_and_rescue(s: Scene) -> None:
    node = s.node(neutron=True)
    spawn(s, node, s.red)
    s.staff.install(node, s.red.upgrade, "rebuild")
    s.red.reads(node, s.red.upgrade.url)
    s.red.rescues(node)
    node.runs(s.red.upgrade, s.red.network)
    destroy(s, node)
    s.red.has_no_access(node)


@source.job("destroy after a failed spawn", automatic_lessee=True)
def failed_instance_leaves_no_lessee(s: Scene) -> None:
    node = s.node(neutron=True)
    with refused("deploy failed.*typo"):
        spawn(s, node, s.red, image_source=f"{s.red.system.url}.typo")
    destroy(s, node)
    spawn(s, node, s.blue)
    s.red.has_no_access(node)
    s.blue.reads_nothing_of(node, s.red)


@source.job("a spawn that ends before its deployment", automatic_lessee=True)
def abandoned_instance_gets_no_lease_of_the_next_system(s: Scene) -> None:
    node = s.node()
    s.staff.set_instance_info(node, instance_info(s.red))
    s.staff.deploy(node)
    node.runs(s.staff.system)
    s.red.has_no_access(node)


@source.job("spawn and destroy on a leased node", automatic_lessee=True)
def permanent_lessee_outlasts_instance(s: Scene) -> None:
    node = s.node(lessee=s.red, neutron=True)
    spawn(s, node, s.red)
    destroy(s, node)
    s.red.lists(node)


@source.job("spawn and destroy", automatic_lessee=True)
def automatic_lease_is_made_permanent(s: Scene) -> None:
    node = s.node()
    spawn(s, node, s.red)
    s.staff.cli("node set", node, "--automatic-lessee=false")
    destroy(s, node)
    s.red.install(node, s.red.upgrade)
    node.runs(s.red.upgrade)


@source.job("spawn, on a node that a lessee has had")
def instance_waits_for_cleaning_after_a_medium(s: Scene) -> None:
    node = s.node(lessee=s.red)
    s.red.order("media", node, f"--attach={s.red.system.url}")
    s.staff.lease(node, None)
    s.staff.settle(node)
    s.staff.set_instance_info(node, instance_info(s.blue))
    with refused("has not been cleaned"):
        s.staff.provision(node, "active")
    s.staff.order("manage", node)
    s.staff.order("provide", node)
    spawn(s, node, s.blue)
