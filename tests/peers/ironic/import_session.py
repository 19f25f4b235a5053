"""Checks `bessemer import ironic` and `bessemer import ironic-config` against a real Ironic.

The checks share one Ironic and one cluster, and each starts from the state that the previous one leaves.
"""

import json
import re
import subprocess
from dataclasses import dataclass
from pathlib import Path

from import_site import LISTINGS, MACHINES, USER, Api, Ironic, Item, ReadOnlyBmc, fill
from tests.testbed.checks import run_checks
from tests.testbed.cluster import Cluster
from tests.testbed.redfish import SYSTEM, Request

ACTOR = "importer"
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

Contents = dict[str, dict[str, Item]]


@dataclass
class Report:
    """The result of one import."""

    status: int
    output: str

    def nodes(self, outcome: str) -> set[str]:
        return set(re.findall(rf"^{outcome} node ([^\s:]+)", self.output, re.MULTILINE))

    def count(self, outcome: str) -> int:
        return sum(line.startswith(f"{outcome} ") for line in self.output.splitlines())


class Site:
    """Ironic, the cluster that takes over from it, and the BMCs that both know."""

    def __init__(self, ironic: Ironic, cluster: Cluster, bmcs: dict[str, ReadOnlyBmc]) -> None:
        self.ironic = ironic
        self.cluster = cluster
        self.bmcs = bmcs
        self.bessemer = Api.of_cluster(cluster)
        self.original = contents(ironic.api)
        self.ids = {node["name"]: uuid for uuid, node in self.original["nodes"].items()}
        self.importable = set(self.ids) - {FAILED_NODE}

    def command(self, *arguments: str | Path) -> subprocess.CompletedProcess[str]:
        env = self.cluster.client_env | self.cluster.certificate_env(ACTOR)
        return self.cluster.run("bessemer", *arguments, env=env)

    def run_import(self, *options: str, without: str = "", login: str = "") -> Report:
        """Imports with the passwords of all BMCs but that of `without`. `login` replaces Ironic's password."""
        # One entry for each way of naming a node and of giving a password.
        passwords: dict[str, object] = {name: bmc.password for name, bmc in self.bmcs.items() if name != without}
        passwords[self.ids["redfish-active"]] = {"redfish_password": passwords.pop("redfish-active")}
        passwords_file, login_file = self.cluster.dir / "passwords.json", self.cluster.dir / "ironic-password"
        passwords_file.write_text(json.dumps(passwords))
        login_file.write_text(f"{login or self.ironic.password}\n")
        source: list[str | Path] = ["--url", self.ironic.api.url, "--username", USER, "--password-file", login_file]
        result = self.command("import", "ironic", *source, "--passwords", passwords_file, *options)
        report = Report(result.returncode, result.stdout + result.stderr)
        for secret in (self.ironic.password, *(bmc.password for bmc in self.bmcs.values())):
            assert secret not in report.output, f"the output has a password: {report}"
        return report

    def events_of_import(self) -> list[Item]:
        return self.bessemer.events(ACTOR)

    def node_names(self) -> set[str]:
        return {node["name"] for node in self.bessemer.items("nodes").values()}

    def assert_nothing_imported(self) -> None:
        assert contents(self.bessemer) == {kind: {} for kind in LISTINGS}
        assert not self.events_of_import()
        assert not [request for bmc in self.bmcs.values() for request in bmc.requests]


def contents(api: Api) -> Contents:
    return {kind: api.items(kind) for kind in LISTINGS}


def expected_contents(site: Site) -> Contents:
    """Returns what Bessemer must show after the import: Ironic's items, but for the deliberate differences."""
    failed = site.ids[FAILED_NODE]
    expected = {
        kind: {uuid: dict(item) for uuid, item in items.items() if failed not in (uuid, item.get("node_uuid"))}
        for kind, items in site.original.items()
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


def differences(expected: Contents, actual: Contents) -> list[str]:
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


def wrong_login_imports_nothing(site: Site) -> None:
    report = site.run_import(login="wrong")
    assert report.status != 0 and "401" in report.output, report
    site.assert_nothing_imported()


def dry_run_changes_nothing(site: Site) -> None:
    report = site.run_import("--dry-run")
    assert report.status == 1, report
    assert report.nodes("would create") == site.importable, report
    assert report.nodes("skipped") == {FAILED_NODE}, report
    assert report.count("created") == 0, report
    site.assert_nothing_imported()


def node_without_password_is_left_out(site: Site) -> None:
    report = site.run_import(without=LATE_NODE)
    assert report.status == 1, report
    assert report.nodes("skipped") == {FAILED_NODE, LATE_NODE}, report
    assert report.nodes("created") == site.node_names() == site.importable - {LATE_NODE}, report
    assert not site.bmcs[LATE_NODE].requests


def later_run_brings_that_node(site: Site) -> None:
    report = site.run_import()
    assert report.status == 1, report
    assert report.nodes("created") == {LATE_NODE}, report
    assert site.node_names() == site.importable


def uuids_and_fields_are_kept(site: Site) -> None:
    found = differences(expected_contents(site), contents(site.bessemer))
    assert not found, "\n".join(["", *found])


def second_run_changes_nothing(site: Site) -> None:
    before = site.events_of_import()
    assert before, f"no event has the actor {ACTOR}"
    report = site.run_import()
    assert report.nodes("unchanged") == site.importable, report
    assert report.count("created") == 0, report
    assert site.events_of_import() == before


def ironic_is_unchanged(site: Site) -> None:
    assert contents(site.ironic.api) == site.original


def repaired_node_completes_the_import(site: Site) -> None:
    site.ironic.api.move(FAILED_NODE, "manage", "manageable")
    report = site.run_import()
    assert report.status == 0, report
    assert report.nodes("created") == {FAILED_NODE}, report
    assert site.bessemer.node(FAILED_NODE)["provision_state"] == "manageable"


def bmcs_are_only_read(site: Site) -> None:
    assert Request("GET", SYSTEM, 200) in site.bmcs["redfish-active"].requests, "the adoption did not read the BMC"
    for name, bmc in site.bmcs.items():
        wrong = [request for request in bmc.requests if not request.is_harmless or request.status == 401]
        assert not wrong, (name, wrong)


def configuration_is_translated(site: Site) -> None:
    result = site.command("import", "ironic-config", site.ironic.config)
    assert result.returncode == 0, result
    htpasswd = f'rest_htpasswd_file = "{site.ironic.home}/htpasswd"'
    for setting in (htpasswd, "erase_devices_priority = 0", "interval_seconds = 0", "tries = 5"):
        assert setting in result.stdout, (setting, result.stdout)
    for option in ("automated_clean", "connection", "dhcp_provider"):
        assert option in result.stderr, (option, result.stderr)


CHECKS = [
    wrong_login_imports_nothing,
    dry_run_changes_nothing,
    node_without_password_is_left_out,
    later_run_brings_that_node,
    uuids_and_fields_are_kept,
    second_run_changes_nothing,
    ironic_is_unchanged,
    repaired_node_completes_the_import,
    bmcs_are_only_read,
    configuration_is_translated,
]


def main() -> None:
    with Cluster() as cluster:
        bmcs = {name: ReadOnlyBmc(cluster, power_state) for name, power_state in MACHINES.items()}
        ironic = Ironic(cluster)
        fill(ironic.api, bmcs)
        for bmc in bmcs.values():
            bmc.requests.clear()
        cluster.start_all()
        run_checks(CHECKS, Site(ironic, cluster, bmcs))


if __name__ == "__main__":
    main()
