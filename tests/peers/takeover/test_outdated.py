"""Takeovers of nodes whose record here is older than Ironic's."""

import uuid

import pytest

from .pilot import MIDWAY

pytestmark = pytest.mark.full(shard=11)


def test_prefer_does_not_apply_to_a_first_takeover(pilot):
    returned, new = pilot.node(), pilot.node("active", lessee="old", automated_clean=False)
    pilot.take_over(returned)
    pilot.give_back(returned)
    pilot.observe(new)
    new.update(lessee="new", protected=True)
    pilot.take_over(returned, new, prefer="bessemer")
    assert "protected" in pilot.cli(f"node undeploy {new['name']} --wait", status=2)
    assert pilot.own(new)["lessee"] == "new"


def test_prefer_bessemer_does_not_drop_ironics_claims(pilot):
    allocated, protected = pilot.node(), pilot.node("active")
    pilot.take_over(allocated, protected)
    for node in allocated, protected:
        pilot.give_back(node)
    pilot.allocate(allocated, "reserved")
    protected["protected"] = True
    pilot.refuse_takeover(allocated, "instance", prefer="bessemer")
    pilot.refuse_takeover(protected, "protected", prefer="bessemer")


def test_reset_forgets_the_boot_device(pilot):
    node = pilot.node()
    pilot.take_over(node)
    pilot.cli(f"node set {node['name']} --boot-device network")
    pilot.give_back(node)
    pilot.move(node, "active")
    pilot.take_over(node, prefer="ironic")
    pilot.cli(f"node power reboot {node['name']} --wait")
    assert pilot.bmcs[node["uuid"]].system.boot["Target"] != "Pxe"


def test_port_change_in_ironic_stops_the_takeover(pilot):
    node = pilot.node("active")
    port = pilot.port(node)
    pilot.observe(node)
    with pilot.ironic.before(MIDWAY, lambda: port.update(extra={"cable": "c7"})):
        pilot.fail_takeover(node, "meanwhile")
    pilot.take_over(node)


def test_plain_import_skips_an_unknown_node_that_was_taken_over(pilot):
    node = pilot.node(extra={"taken_over_by": "bessemer"})
    assert "taken over before" in pilot.run_import("", node, status=1)


def test_returned_node_with_another_instance_is_reported(pilot):
    node = pilot.node("active", automated_clean=False, instance_uuid=str(uuid.uuid4()))
    pilot.take_over(node)
    pilot.cli(f"node undeploy {node['name']} --wait")
    pilot.cli(f"node deploy {node['name']} --deploy-interface noop --wait")
    pilot.give_back(node)
    pilot.run_import("--observe-only", node, status=1)


def test_node_that_leaves_the_selection_stays_with_ironic(pilot):
    node = pilot.node()
    pilot.observe(node)
    with pilot.ironic.before(f"GET /v1/nodes/{node['uuid']}", lambda: pilot.move(node, "active")):
        pilot.run_import(f"--take-over --select state=available,resource_class={node['name']}", status=1)
    assert pilot.is_observed(node) and not node["maintenance"]


def test_takeover_reports_what_it_does_not_copy(pilot):
    node = pilot.node()
    pilot.observe(node)
    pilot.move(node, "active")
    node["instance_info"]["configdrive"] = "******"
    assert "configdrive" in pilot.run_import("--take-over --dry-run", node)
    assert "configdrive" in pilot.take_over(node)


def test_secret_added_in_ironic_is_required(pilot):
    node = pilot.node()
    pilot.observe(node)
    node["driver_info"]["image_pull_secret"] = "******"
    pilot.refuse_takeover(node, "give it in --passwords")


def test_system_id_removed_in_ironic_is_removed(pilot):
    node = pilot.node()
    node["driver_info"]["redfish_system_id"] += "-old"
    pilot.observe(node)
    del node["driver_info"]["redfish_system_id"]
    pilot.take_over(node)


def test_renamed_allocation_is_copied(pilot):
    node = pilot.node()
    allocation = pilot.allocate(node, "old-name")
    pilot.observe(node)
    allocation["name"] = "new-name"
    pilot.take_over(node)
    pilot.cluster.rest("GET", "/v1/allocations/new-name")


def test_duplicate_is_refused_before_the_maintenance(pilot):
    old = pilot.node()
    pilot.observe(old)
    pilot.ironic.records["nodes"].remove(old)
    new = pilot.node(driver_info=old["driver_info"])
    assert old["name"] in pilot.run_import("--take-over", new, status=1)
    assert not new["maintenance"]


def test_port_moves_between_selected_nodes(pilot):
    receiver, giver = pilot.node(), pilot.node()
    port = pilot.port(giver)
    pilot.observe(receiver, giver)
    port["node_uuid"] = receiver["uuid"]
    pilot.take_over(receiver, giver)
    assert [it["address"] for it in pilot.own_parts(receiver, "ports").values()] == [port["address"]]


def test_port_deleted_here_is_copied_again(pilot):
    node = pilot.node()
    port = pilot.port(node)
    pilot.observe(node)
    pilot.cli(f"port delete {port['address']}")
    pilot.take_over(node)


def test_bond_moves_to_another_physical_network(pilot):
    node = pilot.node()
    group = pilot.ironic.add("portgroups", node_uuid=node["uuid"], mode="active-backup")
    ports = [pilot.port(node, portgroup_uuid=group["uuid"], physical_network="a") for _ in range(2)]
    pilot.observe(node)
    for port in ports:
        port["physical_network"] = "b"
    pilot.take_over(node)


def test_allocation_name_moves_from_an_observed_node(pilot):
    old, new = pilot.node("active"), pilot.node()
    pilot.allocate(old, "web")
    pilot.observe(old, new)
    pilot.release(old)
    pilot.move(old, "available")
    pilot.allocate(new, "web")
    pilot.observe(old, new)
    pilot.take_over(new)


def test_allocation_outlasts_its_trait(pilot):
    node = pilot.node("active")
    pilot.allocate(node, "gpu")["traits"] = ["CUSTOM_GPU"]
    pilot.take_over(node)


def test_repeated_observation_passes_a_node_in_maintenance(pilot):
    for old, new in ("manageable", "active"), ("enroll", "manageable"):
        node = pilot.node(old, maintenance=True, maintenance_reason="cabling")
        pilot.observe(node)
        pilot.move(node, new)
        node["maintenance"] = False
        pilot.observe(node)


def test_exchanged_addresses_are_copied(pilot):
    node = pilot.node()
    ports = first, second = pilot.port(node, name="eno1"), pilot.port(node, name="eno2")
    pilot.observe(node)
    first["address"], second["address"] = second["address"], first["address"]
    assert "its UUID" in pilot.take_over(node)
    own = pilot.own_parts(node, "ports").values()
    assert {it["name"]: it["address"] for it in own} == {it["name"]: it["address"] for it in ports}


def test_lost_response_to_the_last_request_does_not_fail(pilot):
    node = pilot.node()
    with pilot.ironic.failing(f"PATCH /v1/nodes/{node['uuid']}", takes_effect=True):
        pilot.take_over(node)
