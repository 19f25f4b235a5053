"""Checks `observe_only` and `bessemer import ironic --take-over` beside a real Ironic.

Rack 1 is observed with a read-only BMC account, and rack 2 with one that may change the machines. Power sync has
`force` throughout. Each test starts from the state that the previous one leaves.
"""

import json
import re

import pytest

from tests.testbed.checks import wait_until

from .ironic_server import BMC_USER, allocate, change
from .pilot import (
    ADMIN,
    CHECKSUM,
    DEAD,
    NO_MEDIA,
    RACK_1,
    RACK_2,
    READER,
    SECONDS,
    STATES,
    TENANT_VLAN,
    Pilot,
    concurrently,
    mac,
    states,
)

pytestmark = pytest.mark.full(shard=11)

RACKS = "r1", "r2"
OBSERVE = "--select extra.rack=r1 --observe-only"
TAKE_OVER = "--select extra.rack=r1 --take-over"
MARK = "taken over by Bessemer"
OWN_REASON = "A fan is broken"
KEPT_DISKS = [{"serial": "DATA-1"}]


@pytest.fixture(scope="module")
def pilot(cluster, pytestconfig):
    return Pilot(cluster, pytestconfig.getoption("transcript"))


def assert_refused(pilot, *commands):
    with pilot.unchanged_site():
        reports = {command: pilot.attempt(command) for command in commands}
    wrong = [f"{command}: {it}" for command, it in reports.items() if not it.status or "observe_only" not in it.output]
    assert not wrong, "\n".join(["", *wrong])


def test_dry_run_lists_the_selection(pilot):
    with pilot.unchanged_site(), pilot.unchanged_ledger():
        report = pilot.run_import(f"{OBSERVE} --dry-run", READER)
    assert report.nodes("would create") == set(RACK_1), report
    assert report.count("would create port") == len(RACK_1), report


def test_import_refuses_a_bad_selection(pilot):
    with pilot.unchanged_site(), pilot.unchanged_ledger():
        for options, message in {
            "--node r1-n1 --node r9-n1 --take-over": "no node `r9-n1`",
            "--select extra.rack=r9 --observe-only": "no node of Ironic matches",
            "--take-over": "--select",
            f"{TAKE_OVER} --observe-only": "cannot be used with",
        }.items():
            report = pilot.run_import(options, status=2)
            assert message in report.output, report


def test_import_copies_only_the_selection(pilot):
    with pilot.unchanged_site():
        report = pilot.run_import(OBSERVE, READER)
    assert report.nodes("created") == pilot.observed() == set(RACK_1), report
    assert states(pilot.bessemer) == RACK_1
    assert {port["address"] for port in pilot.bessemer.items("ports").values()} == set(map(mac, RACK_1))
    concurrently(pilot.wait_for_polls, RACK_1)
    assert {name for name, bmc in pilot.bmcs.items() if bmc.reads(READER)} == set(RACK_1)


def test_import_selects_by_name_and_uuid(pilot):
    """Rack 2 is observed by the site's setting, which stays on, so the takeover has to override it."""
    with pilot.unchanged_site():
        pilot.cli("cluster settings observe_only=true")
        options = f"--node r2-n[1-5] --node {pilot.ironic.node(NO_MEDIA)['uuid']}"
        report = pilot.run_import(options, ADMIN)
    assert report.nodes("created") == set(RACK_2), report
    assert states(pilot.bessemer) == STATES and pilot.observed() == set(STATES)
    assert pilot.bmcs["r2-n4"].reads(ADMIN)


def test_doctor_names_the_obstacles(pilot):
    with pilot.unchanged_site():
        wait_until(lambda: "not probed yet" not in pilot.attempt("doctor").output, "the probes")
        output = pilot.attempt("doctor").output
    total = len(STATES)
    for finding in (
        f"1 with a BMC that cannot be read: {DEAD}",
        f"1 whose BMC lacks `ISO`: {NO_MEDIA}",
        f"{total} observe_only; no obstacle to a deployment was found on {total - 2}",
        f"power {total - 1}/{total - 1}",
        f"ISO {total - 2}/{total - 1}",
    ):
        assert re.search(f"observed.*{re.escape(finding)}", output), f"no `{finding}` in:\n{output}"


def test_inspection_and_sensors_work(pilot):
    with pilot.unchanged_site():
        for name in "r1-n3", "r2-n3":
            pilot.cli(f"node set {name} --inspect-interface redfish")
            pilot.cli(f"node inspect {name} --wait")
            inventory = pilot.bessemer.call("GET", f"nodes/{name}/inventory")["inventory"]
            assert inventory["system_vendor"]["serial_number"] == f"SN-{name}", inventory
            assert re.search("Inlet.*23", pilot.cli(f"node health {name}").output)
            assert pilot.bessemer.call("GET", f"nodes/{name}/vendor_passthru?method=get_all_subscriptions")


def test_cli_orders_are_refused(pilot):
    pilot.cli("node set r1-n3 r2-n3 --inspect-interface agent --automated-clean true")
    for rack in RACKS:
        change(pilot.bessemer, f"{rack}-n4", rescue_interface="agent")
    image = f"--image {pilot.image} --checksum {CHECKSUM}"
    orders = [
        *(f"power {action} RACK-n4" for action in ("on", "off", "reboot", "soft-off", "soft-reboot", "nmi")),
        f"deploy RACK-n1 --boot-iso {pilot.iso}",
        f"deploy RACK-n1 --deploy-interface direct {image}",
        f"deploy RACK-n1 --deploy-interface direct {image} --dry-run",
        f"deploy RACK-n3 --provide {image}",
        f"stage {NO_MEDIA} {image}",
        "inspect RACK-n3",
        "clean RACK-n3 --clean-step erase_devices_metadata",
        "provide RACK-n3",
        f"rebuild RACK-n4 {image}",
        "undeploy RACK-n2",
        "undeploy RACK-n4",
        f"rescue RACK-n4 --password-file {pilot.cluster.write('rescue-password', 'rescue-secret')}",
        """service RACK-n4 --service-steps '[{"step": "reboot"}]'""",
        "indicator on RACK-n4",
        f"media RACK-n4 --attach {pilot.iso}",
        "media RACK-n4 --detach",
        "boot-mode bios RACK-n1",
        "secure-boot on RACK-n1",
        "set RACK-n4 --boot-device network",
        "set r1-n4 --unset driver_info.observe_only",
        "console RACK-n4",
    ]
    assert_refused(pilot, *(f"node {order.replace('RACK', rack)}" for rack in RACKS for order in orders))
    assert states(pilot.bessemer) == STATES


def test_rest_orders_are_refused(pilot):
    erase = [{"interface": "deploy", "step": "erase_devices_metadata"}]
    reboot = [{"interface": "power", "step": "reboot"}]
    subscription = {"Destination": pilot.image.replace("http:", "https:")}
    orders = [
        ("PUT", "n4/states/power", {"target": "power off"}),
        ("PUT", "n1/states/provision", {"target": "active"}),
        ("PUT", "n3/states/provision", {"target": "inspect"}),
        ("PUT", "n3/states/provision", {"target": "provide"}),
        ("PUT", "n3/states/provision", {"target": "clean", "clean_steps": erase}),
        ("PUT", "n4/states/provision", {"target": "rebuild"}),
        ("PUT", "n4/states/provision", {"target": "deleted"}),
        ("PUT", "n4/states/provision", {"target": "rescue", "rescue_password": "rescue-secret"}),
        ("PUT", "n4/states/provision", {"target": "service", "service_steps": reboot}),
        ("PUT", "n1/states/boot_mode", {"target": "bios"}),
        *(("PUT", f"{slot}/states/secure_boot", {"target": True}) for slot in ("n1", "n3", "n4")),
        ("PUT", "n4/management/boot_device", {"boot_device": "pxe"}),
        ("PUT", "n4/management/boot_device", {"boot_device": "pxe", "persistent": True}),
        ("PUT", "n4/management/inject_nmi", {}),
        ("PUT", "n4/management/indicators/led@system", {"state": "on"}),
        ("POST", "n4/vmedia", {"device_type": "cdrom", "image_url": pilot.iso}),
        ("DELETE", "n4/vmedia", None),
        ("POST", "n4/vendor_passthru?method=create_subscription", subscription),
        ("DELETE", "n4/vendor_passthru?method=delete_subscription", {"id": "1"}),
        ("PATCH", "n4", [{"op": "remove", "path": "/driver_info/observe_only"}]),
    ]
    wrong = []
    with pilot.unchanged_site():
        for rack in RACKS:
            change(pilot.bessemer, f"{rack}-n1", instance_info={"boot_iso": pilot.iso})
            for method, path, body in orders:
                response = pilot.cluster.rest_response(method, f"/v1/nodes/{rack}-{path}", body)
                # Ironic's clients retry after 409 and 503.
                if response.status != 400 or b"observe_only" not in response.body:
                    wrong.append(f"{method} {rack}-{path} {body}: {response}")
    assert not wrong, "\n".join(["", *wrong])
    assert states(pilot.bessemer) == STATES


def test_apply_is_refused(pilot):
    manifest = {
        "kind": "Node",
        "metadata": {"name": "r2-n1"},
        "spec": {"driver": "redfish"},
        "deployment": {"deploy_interface": "ramdisk", "boot_iso": pilot.iso},
    }
    file = pilot.cluster.write("fleet.yaml", json.dumps(manifest))
    assert_refused(pilot, f"apply -f {file} --dry-run --strict", f"apply -f {file} --yes")


def test_rollout_is_refused(pilot):
    image = f"--deploy-interface direct --image {pilot.image} --checksum {CHECKSUM}"
    start = f"rollout apply {image} --wait --timeout {SECONDS}"
    assert_refused(pilot, f"{start} r1-n1 r2-n1", f"{start} --rebuild r1-n4 r2-n4")
    plan = pilot.attempt(f"rollout plan {image} r1-n1 r2-n1")
    assert "observe_only" in plan.output, plan


def test_allocation_is_refused(pilot):
    assert_refused(pilot, "allocation create --resource-class r1", "allocation create --resource-class r2 --count 2")
    uuid = pilot.bessemer.call("POST", "allocations", {"resource_class": "r1"})["uuid"]
    allocation = pilot.bessemer.items("allocations")[uuid]
    assert allocation["state"] == "error" and "observe_only" in allocation["last_error"], allocation


def test_forced_power_sync_follows_ironic(pilot):
    for _ in range(2):
        concurrently(pilot.toggle_power_in_ironic, ["r1-n3", "r2-n1", "r2-n3", "r2-n4"])


def test_vlan_change_does_not_reach_the_switch(pilot):
    with pilot.unchanged_site():
        pilot.cli(f"port set {mac('r2-n4')} --switchport access/native_vlan={TENANT_VLAN + 1}")
        pilot.wait_for_polls("r2-n4")


def test_site_setting_covers_nodes_without_the_key(pilot):
    assert_refused(pilot, "node set r1-n2 --unset driver_info.observe_only")
    assert "observe_only" not in pilot.bessemer.node("r2-n4")["driver_info"]
    assert pilot.observed() == set(STATES)
    assert_refused(pilot, "node power off r2-n4", "node undeploy r2-n2", "node console r2-n4")
    pilot.toggle_power_in_ironic("r2-n4")


def test_ironic_deploys_observed_nodes(pilot):
    allocate(pilot.ironic, {"name": "web-1", "resource_class": "r1"})
    pilot.deploy_in_ironic("r1-n1")
    pilot.ironic.move("r1-n2", "deleted", "available")
    pilot.ironic.call("PUT", "nodes/r1-n3/maintenance", {"reason": OWN_REASON})
    change(pilot.ironic, "r1-n4", protected=True, protected_reason="Runs the shop")
    concurrently(pilot.wait_for_polls, ["r1-n1", "r1-n2"])
    assert pilot.runs_iso("r1-n1") and not pilot.bmcs["r1-n2"].system.is_on()


def test_only_ironic_has_changed_the_site(pilot):
    assert {account for bmc in pilot.bmcs.values() for account, _ in bmc.changes()} == {BMC_USER}
    assert not pilot.switch.changes, pilot.switch.changes


def test_takeover_without_a_login_changes_nothing(pilot):
    with pilot.unchanged_site(), pilot.unchanged_ledger():
        report = pilot.run_import(TAKE_OVER, password="wrong-password", status=1)
        assert report.nodes("skipped") == set(RACK_1), report
        report = pilot.run_import(f"--node {DEAD} --take-over", status=1)
        assert report.nodes("skipped") == {DEAD}, report


def test_takeover_dry_run_changes_nothing(pilot):
    assert "r1-n3: automated_clean is true here" in pilot.run_import(f"{TAKE_OVER} --dry-run", status=1).output
    pilot.cli("node set r1-n3 --automated-clean false")
    with pilot.unchanged_site(), pilot.unchanged_ledger():
        report = pilot.run_import(f"{TAKE_OVER} --dry-run")
    assert report.nodes("would take over") == set(RACK_1), report


def take_over(pilot, account, options=""):
    """Takes rack 1 over, and compares both systems with Ironic's earlier records."""
    before = {name: pilot.ironic.node(name) for name in STATES}
    with pilot.unchanged_bmcs():
        report = pilot.run_import(f"{TAKE_OVER} {options}", account)
        concurrently(pilot.wait_for_polls, [name for name in RACK_1 if not before[name]["maintenance"]])
    assert report.nodes("took over") == set(RACK_1), report
    assert pilot.observed() == set(RACK_2)
    assert all(pilot.ironic.node(name) == before[name] for name in RACK_2)
    fields = ["uuid", "provision_state", "power_state", "allocation_uuid", "protected", "protected_reason"]
    for name in RACK_1:
        old, theirs, ours = before[name], pilot.ironic.node(name), pilot.bessemer.node(name)
        reason = f"{MARK}; before: {old['maintenance_reason']}" if old["maintenance"] else MARK
        assert theirs["maintenance"] and theirs["maintenance_reason"] == reason, theirs
        assert theirs["extra"] == old["extra"] | {"taken_over_by": "bessemer"}, theirs
        assert all(theirs[field] == old[field] for field in fields), theirs
        for field in *fields, "maintenance", "maintenance_reason":
            assert ours[field] == old[field], (name, field, ours[field], old[field])
        assert ours["driver_info"]["redfish_username"] == account, ours
        assert ours["properties"]["skip_block_devices"] == KEPT_DISKS, ours
        assert ours["extra"] == {"rack": "r1", "note": "pilot"}, ours
    assert pilot.bessemer.items("ports").keys() == pilot.ironic.items("ports").keys()


def test_takeover_copies_the_current_state(pilot):
    pilot.cli(f"node set r1-n[1-4] --property 'skip_block_devices={json.dumps(KEPT_DISKS)}' --extra note=pilot")
    take_over(pilot, BMC_USER)
    assert states(pilot.bessemer) == STATES | {"r1-n1": "active", "r1-n2": "available"}


def test_takeover_keeps_the_tenant_connected(pilot):
    wait_until(lambda: any(it["method"] == "update_port" for it in pilot.switch.changes), "the move", SECONDS)
    calls = [(it["method"], it["port_name"], it["native_vlan"]) for it in pilot.switch.changes]
    assert set(calls) == {("update_port", "r1-n4", TENANT_VLAN)}, calls


def test_orders_work_after_the_takeover(pilot):
    pilot.cli(f"node deploy r1-n2 --boot-iso {pilot.iso} --wait --timeout {SECONDS}")
    assert pilot.runs_iso("r1-n2")
    pilot.cli("node power off r1-n4 --wait")
    assert not pilot.bmcs["r1-n4"].system.is_on()
    pilot.cli("node power on r1-n4 --wait")
    # This also shows that `force` was in effect during the observation.
    pilot.bmcs["r1-n4"].system.power_off()
    wait_until(pilot.bmcs["r1-n4"].system.is_on, "forced power sync", SECONDS)
    assert "protected" in pilot.cli("node undeploy r1-n4", status=2).output


def test_later_imports_change_nothing(pilot):
    """By now, Ironic's record of r1-n2 is out of date."""
    for options in TAKE_OVER, OBSERVE, "":
        with pilot.unchanged_site(), pilot.unchanged_ledger():
            report = pilot.run_import(options)
        assert report.nodes("unchanged") == set(RACK_1 if options else STATES), report


def test_other_rack_stays_with_ironic(pilot):
    assert_refused(pilot, "node power on r2-n1")
    pilot.deploy_in_ironic("r2-n1")
    with pilot.unchanged_site():
        report = pilot.run_import("--select extra.rack=r2 --observe-only", ADMIN)
    assert "r2-n1: its new state `active`" in report.output, report
    assert pilot.bessemer.node("r2-n4")["driver_info"]["observe_only"]


def test_way_back_returns_the_rack(pilot):
    pilot.cli("node undeploy r1-n2 --wait")
    with pilot.unchanged_site():
        pilot.cli("node set r1-n[1-4] --driver-info observe_only=true")
    for name in RACK_1:
        pilot.ironic.call("DELETE", f"nodes/{name}/maintenance")
    assert pilot.observed() == set(STATES)
    assert_refused(pilot, "node power off r1-n4", "node undeploy r1-n1")
    pilot.toggle_power_in_ironic("r1-n4")
    pilot.ironic.move("r1-n1", "deleted", "available")


def test_second_takeover_copies_the_state_again(pilot):
    # The way back has ended its maintenance only in Ironic, and a takeover keeps that of either system.
    assert pilot.bessemer.node("r1-n3")["maintenance"]
    pilot.cli("node maintenance off r1-n3")
    with pilot.unchanged_site(), pilot.unchanged_ledger():
        report = pilot.run_import("--node r1-n1 --take-over", ADMIN, status=1)
    assert "it is `active` here and `available` in Ironic" in report.output, report
    take_over(pilot, ADMIN, "--prefer ironic")
    pilot.cli(f"node deploy r1-n1 --boot-iso {pilot.iso} --wait --timeout {SECONDS}")
    assert pilot.runs_iso("r1-n1") and pilot.bmcs["r1-n1"].changes()[-1][0] == ADMIN


def test_takeover_refuses_a_node_that_both_control(pilot):
    pilot.ironic.call("DELETE", "nodes/r1-n2/maintenance")
    with pilot.unchanged_site(), pilot.unchanged_ledger():
        report = pilot.run_import("--node r1-n2 --take-over", status=1)
    assert "both Ironic and this site control it" in report.output, report


def test_takeover_keeps_a_deployment_that_ironic_never_saw(pilot):
    """The operator abandons the way back halfway. Ironic still has r1-n1 as `available`, in maintenance."""
    pilot.cli("node set r1-n1 --driver-info observe_only=true")
    with pilot.unchanged_site():
        report = pilot.attempt(pilot.import_command("--node r1-n1 --take-over", ADMIN))
    assert states(pilot.bessemer)["r1-n1"] == "active", report
    with pilot.unchanged_bmcs():
        pilot.run_import("--node r1-n1 --take-over --prefer bessemer", ADMIN)
    assert states(pilot.bessemer)["r1-n1"] == "active" and "r1-n1" not in pilot.observed()


def test_observed_rack_was_never_changed(pilot):
    assert {account for name in RACK_2 for account, _ in pilot.bmcs[name].changes()} == {BMC_USER}
    assert not [it for it in pilot.switch.changes if it["port_name"] in RACK_2]
