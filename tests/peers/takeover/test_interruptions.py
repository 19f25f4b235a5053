"""Takeovers that fail halfway, or race with other changes."""

import json
from functools import partial

import pytest

from .pilot import MARK, MIDWAY, PASSWORD

pytestmark = pytest.mark.full(shard=11)


def test_operation_that_starts_during_the_probe_is_left_alone(pilot):
    node = pilot.node()
    pilot.observe(node)
    with pilot.ironic.before(f"GET /v1/nodes/{node['uuid']}", lambda: pilot.move(node, "deploying")):
        pilot.fail_takeover(node, "`deploying`")
    assert not node["maintenance"]


def test_deployment_just_before_the_maintenance_is_copied(pilot):
    node = pilot.node()
    pilot.observe(node)
    with pilot.ironic.before(f"PUT /v1/nodes/{node['uuid']}/maintenance", lambda: pilot.move(node, "active")):
        pilot.take_over(node)


def test_change_in_ironic_stops_the_takeover(pilot):
    node = pilot.node()
    pilot.observe(node)
    for cause, change in {
        "maintenance in Ironic was ended": lambda: node.update(maintenance=False),
        "lessee has changed": lambda: node.update(lessee="shop"),
        "provision_state has changed": lambda: pilot.move(node, "active"),
        "changing its power state": lambda: node.update(target_power_state="power on"),
    }.items():
        with pilot.ironic.before(MIDWAY, change):
            pilot.fail_takeover(node, cause)
    node["target_power_state"] = None
    pilot.take_over(node)
    assert pilot.own(node)["lessee"] == "shop"


def test_change_here_stops_the_takeover(pilot):
    node, disks = pilot.node("active"), [{"serial": "DATA-1"}]
    pilot.observe(node)
    changes = [{"properties/skip_block_devices": disks}, {"protected": True}]
    for change in changes:
        with pilot.ironic.before(MIDWAY, partial(pilot.edit, node, change)):
            pilot.fail_takeover(node, "changed here meanwhile")
    pilot.take_over(node)
    own = pilot.own(node)
    assert own["protected"] and own["properties"]["skip_block_devices"] == disks, own


def test_repeat_finishes_after_each_failed_request(pilot):
    sample = pilot.node()
    pilot.ironic.requests.clear()
    pilot.take_over(sample)
    # The import continues without the inspection rules, which only an administrator may read.
    requests = [it for it in pilot.ironic.requests if "inspection_rules" not in it]
    failures = [(it, requests[: index + 1].count(it)) for index, it in enumerate(requests)]
    # Nothing changes between the listings of the other resources, so one node serves for all of them.
    rounds = [[it] for it in failures if "/nodes" in it[0]] + [[it for it in failures if "/nodes" not in it[0]]]
    nodes = [pilot.node("active", maintenance=True, maintenance_reason="fan") for _ in rounds]
    pilot.observe(*nodes)
    for node, failing in zip(nodes, rounds, strict=True):
        pilot.port(node)
        pilot.allocate(node, f"for-{node['name']}")
        pilot.edit(node, {"protected": True, "protected_reason": "payroll"})
        for request, occurrence in failing:
            was_marked = MARK in node["maintenance_reason"]
            with pilot.ironic.failing(request.replace(sample["uuid"], node["uuid"]), occurrence):
                report = pilot.fail_takeover(node, "504 Gateway Timeout")
            if MARK in node["maintenance_reason"] and not was_marked:
                assert "maintenance" in report
    pilot.take_over(*nodes)
    for node in nodes:
        own = pilot.own(node)
        kept = own["protected_reason"], own["maintenance_reason"], own["allocation_uuid"]
        assert kept == ("payroll", "fan", node["allocation_uuid"]) and len(pilot.own_parts(node, "ports")) == 1, own


def test_repeat_finishes_after_an_unconfirmed_maintenance(pilot):
    node = pilot.node()
    pilot.observe(node)
    with pilot.ironic.failing(f"PUT /v1/nodes/{node['uuid']}/maintenance", takes_effect=True):
        pilot.fail_takeover(node, "maintenance unset")
    assert "repeat --take-over" in pilot.run_import("--observe-only", node, status=1)
    pilot.take_over(node)
    assert not pilot.own(node)["maintenance"]


def test_flags_survive_a_failure_after_the_reset(pilot):
    node = pilot.node("active")
    pilot.observe(node)
    pilot.edit(node, {"protected": True, "retired": True})
    port = pilot.port(node)
    other = pilot.cluster.rest("POST", "/v1/nodes", {"driver": "fake-hardware"})
    rival = {"node_uuid": other["uuid"], "address": port["address"]}
    with pilot.ironic.before(MIDWAY, lambda: pilot.cluster.rest("POST", "/v1/ports", rival)):
        pilot.fail_takeover(node, port["address"])
    assert pilot.own(node)["provision_state"] == "enroll"
    pilot.cluster.rest("DELETE", f"/v1/nodes/{other['uuid']}")
    pilot.take_over(node)
    assert pilot.own(node)["protected"] and pilot.own(node)["retired"]


def test_flag_that_would_be_dropped_is_refused(pilot):
    for flag in "protected", "retired":
        node = pilot.node("active")
        pilot.observe(node)
        pilot.edit(node, {flag: True})
        pilot.move(node, "available")
        pilot.refuse_takeover(node, f"it is {flag} here")
        pilot.refuse_takeover(node, f"it is {flag} here", prefer="ironic")
        pilot.edit(node, {flag: False})
        pilot.take_over(node)


def test_conflicting_disk_settings_are_refused(pilot):
    node = pilot.node(automated_clean=True, properties={"root_device": {"size": 480}})
    pilot.observe(node)
    pilot.edit(node, {"automated_clean": False, "properties/root_device": {"size": 960}})
    pilot.refuse_takeover(node, "root_device is")
    node["properties"]["root_device"] = {"size": 960}
    pilot.refuse_takeover(node, "automated_clean is")
    node["automated_clean"] = None
    assert "only this site has set: automated_clean" in pilot.take_over(node)
    assert pilot.own(node)["automated_clean"] is False


def test_name_conflict_is_found_before_the_maintenance(pilot):
    renamed, new = pilot.node(), pilot.node(name="used-2")
    pilot.observe(renamed)
    for name in "used-1", "used-2":
        pilot.cluster.rest("POST", "/v1/nodes", {"name": name, "driver": "fake-hardware"})
    renamed["name"] = "used-1"
    pilot.refuse_takeover(renamed, "already")
    assert "already" in pilot.run_import("--take-over", new, status=1)
    assert not new["maintenance"]
    for name in "used-1", "used-2":
        pilot.cluster.rest("DELETE", f"/v1/nodes/{name}")
    pilot.take_over(renamed, new)
    assert pilot.own(renamed)["name"] == "used-1"


def test_stale_ports_and_groups_are_replaced(pilot):
    node = pilot.node("active")
    bond = partial(pilot.ironic.add, "portgroups", node_uuid=node["uuid"], name="bond0")
    old_group = bond(mode="active-backup")
    kept, removed, recreated = (pilot.port(node, portgroup_uuid=old_group["uuid"]) for _ in range(3))
    pilot.observe(node)
    for collection, item in ("portgroups", old_group), ("ports", removed), ("ports", recreated):
        pilot.ironic.records[collection].remove(item)
    group, new = bond(mode="802.3ad"), pilot.port(node, address=recreated["address"])
    kept.update(portgroup_uuid=group["uuid"], extra={"cable": "c7"})
    pilot.take_over(node)
    ports = pilot.own_parts(node, "ports")
    assert ports.keys() == {kept["uuid"], new["uuid"]} and kept.items() <= ports[kept["uuid"]].items(), ports
    assert list(pilot.own_parts(node, "portgroups")) == [group["uuid"]]


def test_port_of_an_unselected_node_is_not_taken(pilot):
    receiver, giver = pilot.node(), pilot.node()
    port = pilot.port(giver)
    pilot.observe(receiver, giver)
    port["node_uuid"] = receiver["uuid"]
    pilot.fail_takeover(receiver, "select that node too")
    assert list(pilot.own_parts(giver, "ports")) == [port["uuid"]]


def test_address_moves_between_selected_nodes(pilot):
    receiver, giver = pilot.node(), pilot.node()
    old = pilot.port(giver)
    pilot.observe(receiver, giver)
    pilot.ironic.records["ports"].remove(old)
    new = pilot.port(receiver, address=old["address"])
    pilot.take_over(receiver, giver)
    assert list(pilot.own_parts(receiver, "ports")) == [new["uuid"]] and not pilot.own_parts(giver, "ports")


def test_allocations_follow_ironic(pilot):
    nodes = replaced, released, _kept = [pilot.node() for _ in range(3)]
    for node in nodes:
        pilot.allocate(node, f"for-{node['name']}")
    pilot.observe(*nodes)
    pilot.allocate(replaced, f"for-{replaced['name']}")
    pilot.release(released)
    assert "it replaces another" in pilot.observe(*nodes)
    pilot.take_over(*nodes)
    assert [pilot.own(it)["allocation_uuid"] for it in nodes] == [it["allocation_uuid"] for it in nodes]


def test_second_takeover_keeps_a_deployment_made_here(pilot):
    node = pilot.node()
    pilot.take_over(node)
    pilot.cli(f"node deploy {node['name']} --deploy-interface noop --wait")
    pilot.give_back(node)
    assert "returned it as `active`" in pilot.run_import("--observe-only", node, status=1)
    pilot.refuse_takeover(node, "--prefer")
    pilot.take_over(node, prefer="bessemer")
    assert pilot.own(node)["provision_state"] == "active"


def test_second_takeover_keeps_a_deployment_made_in_ironic(pilot):
    node = pilot.node()
    pilot.take_over(node)
    pilot.give_back(node)
    pilot.move(node, "active")
    pilot.refuse_takeover(node, "--prefer")
    pilot.refuse_takeover(node, "make the states equal", prefer="bessemer")
    pilot.take_over(node, prefer="ironic")


def test_old_manifest_does_not_move_the_control(pilot):
    node = pilot.node()
    pilot.take_over(node)
    for old in True, False:
        spec = {"driver": "redfish", "driver_info": {"observe_only": old}}
        manifest = {"kind": "Node", "metadata": {"name": node["name"]}, "spec": spec}
        file = pilot.cluster.write("fleet.yaml", json.dumps(manifest))
        assert "observe_only differs" in pilot.cli(f"apply -f {file} --yes", status=2)
        assert pilot.is_observed(node) != old
        pilot.give_back(node)


def test_duplicate_cannot_change_an_observed_machine(pilot):
    for state in "enroll", "available", "active":
        node = pilot.node(state)
        name, info = f"twin-{state}", node["driver_info"] | {"redfish_password": PASSWORD}
        # The older node would hold the machine if the other were not observed.
        pilot.cluster.rest("POST", "/v1/nodes", {"name": name, "driver": "redfish", "driver_info": info})
        pilot.cli(f"node manage {name} --wait")
        pilot.observe(node)
        assert "observe_only" in pilot.cli(f"node power reboot {name} --wait", status=2)
        assert not pilot.bmc_changes(node)


def test_repeated_observation_only_adds_and_reports(pilot):
    deployed, busy, same = pilot.node(), pilot.node(), pilot.node("active")
    pilot.ironic.requests.clear()
    pilot.observe(deployed, busy, same)
    pilot.edit(same, {"extra/note": "kept"})
    pilot.move(deployed, "active")
    pilot.move(busy, "deploying")
    new, port = pilot.node(), pilot.port(same)
    nodes = deployed, busy, same, new
    report = pilot.observe(*nodes)
    for line in (
        f"{deployed['name']}: its new state `active`",
        f"{busy['name']}: its new state `deploying`",
        f"unchanged node {same['name']}",
        f"created node {new['name']}",
        f"created port {port['address']}",
    ):
        assert line in report
    assert pilot.own(same)["extra"] == {"note": "kept"}
    assert all(pilot.is_observed(it) and not pilot.bmc_changes(it) for it in nodes)
    assert all(it.startswith("GET ") for it in pilot.ironic.requests), pilot.ironic.requests
