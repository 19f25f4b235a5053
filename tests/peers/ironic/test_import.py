"""Checks `bessemer import ironic` and `bessemer import ironic-config` against a real Ironic.

The tests share one Ironic and one cluster, and each starts from the state that the previous one leaves.
"""

import json

import pytest

from tests.testbed.redfish import SYSTEM, Request

from .import_site import MACHINES, ReadOnlyBmc, fill
from .ironic_server import ACTOR, LISTINGS, PASSWORD, USER, Api, Ironic, Report

pytestmark = pytest.mark.full(shard=11)

FAILED_NODE = "fake-failed"
# The node whose password the first import lacks.
LATE_NODE = "redfish-available"

# Fields that each service sets for itself. All others must be equal.
OWN_FIELDS = {
    "created_at",
    "updated_at",
    "provision_updated_at",
    "conductor",
    "driver_internal_info",
    "health",
    "links",
    "nodes",
    "ports",
    "portgroups",
    "states",
    "volume",
}


class Migration:
    """Ironic, the cluster that takes over from it, and the BMCs that both know."""

    def __init__(self, cluster):
        self.cluster = cluster
        self.bmcs = {name: ReadOnlyBmc(cluster, power_state) for name, power_state in MACHINES.items()}
        self.ironic = Ironic(cluster)
        fill(self.ironic.api, self.bmcs)
        for bmc in self.bmcs.values():
            bmc.requests.clear()
        cluster.start_all()
        self.bessemer = Api.of_cluster(cluster)
        self.original = self.ironic.api.contents()
        self.ids = {node["name"]: uuid for uuid, node in self.original["nodes"].items()}
        self.importable = set(self.ids) - {FAILED_NODE}

    def command(self, *arguments):
        env = self.cluster.client_env | self.cluster.certificate_env(ACTOR)
        return self.cluster.run("bessemer", *arguments, env=env)

    def run_import(self, *options, without="", login=""):
        """Imports with the passwords of all BMCs but that of `without`. `login` replaces Ironic's password."""
        # One entry for each way of naming a node and of giving a password.
        passwords = {name: bmc.password for name, bmc in self.bmcs.items() if name != without}
        passwords[self.ids["redfish-active"]] = {"redfish_password": passwords.pop("redfish-active")}
        passwords_file, login_file = self.cluster.dir / "passwords.json", self.cluster.dir / "ironic-password"
        passwords_file.write_text(json.dumps(passwords))
        login_file.write_text(f"{login or PASSWORD}\n")
        source = ["--url", self.ironic.api.url, "--username", USER, "--password-file", login_file]
        result = self.command("import", "ironic", *source, "--passwords", passwords_file, *options)
        report = Report(result.returncode, result.stdout + result.stderr)
        for secret in (PASSWORD, *(bmc.password for bmc in self.bmcs.values())):
            assert secret not in report.output, f"the output has a password: {report}"
        return report

    def events_of_import(self):
        return self.bessemer.events(ACTOR)

    def node_names(self):
        return {node["name"] for node in self.bessemer.items("nodes").values()}

    def assert_nothing_imported(self):
        assert self.bessemer.contents() == {kind: {} for kind in LISTINGS}
        assert not self.events_of_import()
        assert not [request for bmc in self.bmcs.values() for request in bmc.requests]


@pytest.fixture(scope="module")
def migration(cluster):
    return Migration(cluster)


def expected_contents(migration):
    """Returns what Bessemer must show after the import: Ironic's items, but for the deliberate differences."""
    failed = migration.ids[FAILED_NODE]
    expected = {
        kind: {uuid: dict(item) for uuid, item in items.items() if failed not in (uuid, item.get("node_uuid"))}
        for kind, items in migration.original.items()
    }
    for allocation in expected["allocations"].values():
        # An allocation that is created for a named node has no candidates.
        allocation["candidate_nodes"] = []
    for uuid, node in expected["nodes"].items():
        # In Bessemer, `instance_uuid` is always the id of an allocation.
        if node["instance_uuid"] and not node["allocation_uuid"]:
            node["allocation_uuid"] = node["instance_uuid"]
            expected["allocations"][node["instance_uuid"]] = {"node_uuid": uuid, "state": "active"}
        # Simulated machines have their own power state and firmware. The BMC of an available node is not read yet.
        if node["driver"] == "fake-hardware" or node["provision_state"] == "available":
            for field in ("power_state", "boot_mode", "secure_boot"):
                del node[field]
    return expected


def differences(expected, actual):
    found = []
    for kind, items in expected.items():
        assert items, f"the site has no {kind}"
        found += [f"{kind} {uuid}: only in Bessemer" for uuid in actual[kind].keys() - items.keys()]
        for uuid, item in items.items():
            label = f"{kind} {item.get('name') or uuid}"
            copy = actual[kind].get(uuid)
            if copy is None:
                found.append(f"{label}: only in Ironic")
                continue
            found += [
                f"{label}: {field} is {copy.get(field)!r} instead of {value!r}"
                for field, value in item.items()
                if field not in OWN_FIELDS and copy.get(field) != value
            ]
    return found


def test_wrong_login_imports_nothing(migration):
    report = migration.run_import(login="wrong")
    assert report.status != 0 and "401" in report.output, report
    migration.assert_nothing_imported()


def test_dry_run_changes_nothing(migration):
    report = migration.run_import("--dry-run")
    assert report.status == 1, report
    assert report.nodes("would create") == migration.importable, report
    assert report.nodes("skipped") == {FAILED_NODE}, report
    assert report.count("created") == 0, report
    migration.assert_nothing_imported()


def test_node_without_password_is_left_out(migration):
    report = migration.run_import(without=LATE_NODE)
    assert report.status == 1, report
    assert report.nodes("skipped") == {FAILED_NODE, LATE_NODE}, report
    assert report.nodes("created") == migration.node_names() == migration.importable - {LATE_NODE}, report
    assert not migration.bmcs[LATE_NODE].requests


def test_later_run_brings_that_node(migration):
    report = migration.run_import()
    assert report.status == 1, report
    assert report.nodes("created") == {LATE_NODE}, report
    assert migration.node_names() == migration.importable


def test_uuids_and_fields_are_kept(migration):
    found = differences(expected_contents(migration), migration.bessemer.contents())
    assert not found, "\n".join(["", *found])


def test_second_run_changes_nothing(migration):
    before = migration.events_of_import()
    assert before, f"no event has the actor {ACTOR}"
    report = migration.run_import()
    assert report.nodes("unchanged") == migration.importable, report
    assert report.count("created") == 0, report
    assert migration.events_of_import() == before


def test_ironic_is_unchanged(migration):
    assert migration.ironic.api.contents() == migration.original


def test_repaired_node_completes_the_import(migration):
    migration.ironic.api.move(FAILED_NODE, "manage", "manageable")
    report = migration.run_import()
    assert report.status == 0, report
    assert report.nodes("created") == {FAILED_NODE}, report
    assert migration.bessemer.node(FAILED_NODE)["provision_state"] == "manageable"


def test_bmcs_are_only_read(migration):
    assert Request("GET", SYSTEM, 200) in migration.bmcs["redfish-active"].requests, "the adoption did not read the BMC"
    for name, bmc in migration.bmcs.items():
        wrong = [request for request in bmc.requests if not request.is_harmless or request.status == 401]
        assert not wrong, (name, wrong)


def test_configuration_is_translated(migration):
    result = migration.command("import", "ironic-config", migration.ironic.config)
    assert result.returncode == 0, result
    htpasswd = f'rest_htpasswd_file = "{migration.ironic.home}/htpasswd"'
    for setting in (htpasswd, "erase_devices_priority = 0", "interval_seconds = 0", "tries = 5"):
        assert setting in result.stdout, (setting, result.stdout)
    for option in ("automated_clean", "connection", "dhcp_provider"):
        assert option in result.stderr, (option, result.stderr)
