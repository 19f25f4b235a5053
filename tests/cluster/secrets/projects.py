"""The rules for projects that the markers alone do not cover."""

from typing import Any

from .fixtures import RESOURCE_CLASS, Fixtures
from .policy import LESSEE_EVENTS, LESSEES, OWNERS, Role
from .report import Report

SECTION = "Projects"


def check_secrets_arrive(fixtures: Fixtures, report: Report) -> None:
    """Secrets must be hidden, and not lost."""
    audit = fixtures.audit
    has_login = any(it.endswith(f":{fixtures.bmc_password}") for it in audit.origin.logins)
    report.expect("Controls", has_login, "the BMC did not get its password")
    inputs = (audit.cluster.dir / "step-inputs").read_text()
    password = next(it.text for it in audit.markers.values() if it.place == "lessee's running step password")
    report.expect("Controls", password in inputs, "the plug-in did not get its password")


def check_reads(fixtures: Fixtures, report: Report) -> None:
    client, node = fixtures.client, fixtures.nodes["leased-again"].references[0]
    for role in *LESSEES, *OWNERS:
        views = {
            "REST history": _rest(fixtures, role, f"/v1/nodes/{node}/history").get("history"),
            "REST inventory": _rest(fixtures, role, f"/v1/nodes/{node}/inventory").get("inventory"),
            "REST driver_info": _rest(fixtures, role, f"/v1/nodes/{node}").get("driver_info", {}).get("disk_bytes"),
        }
        for name, view in views.items():
            if bool(view) != (role in OWNERS):
                report.add(SECTION, f"{role.value} {'sees' if view else 'does not see'} a leased node's", name)
        listed = client.must(role, "ListEvents", filter={"node": node}, page_size=1000).get("events", [])
        records = _rest(fixtures, role, f"/v1/events?node={node}").get("events", [])
        for name, types in ("gRPC", [it["type"] for it in listed]), ("REST", [it["event"]["type"] for it in records]):
            has_others = any(not it.startswith(LESSEE_EVENTS) for it in types)
            if not types or has_others != (role in OWNERS):
                report.add(SECTION, f"{role.value} reads the wrong events of a leased node", f"{name}: {set(types)}")
    for role in LESSEES:
        errors = {
            "gRPC": client.must(role, "GetNode", node="failed")["status"].get("last_error", ""),
            "REST": _rest(fixtures, role, "/v1/nodes/failed").get("last_error") or "",
        }
        for api, error in errors.items():
            report.expect(SECTION, fixtures.own_error in error, f"{role.value} does not see its error by {api}", error)


def check_allocations(fixtures: Fixtures, report: Report) -> None:
    """Two nodes of one class are available: the owner's, and one of no project."""
    client, spare = fixtures.client, fixtures.nodes["spare"].references[0]
    projects = fixtures.audit.projects
    spec = {"resource_class": RESOURCE_CLASS}

    def allocate(role: Role, api: str, owner: str = "") -> tuple[str, str]:
        """Returns the ids of the allocation and of its node, which are empty after a refusal."""
        if api == "gRPC":
            response = client.rpc(role, "CreateAllocation", spec=spec | {"owner": owner})
            made: Any = response.json() if response.is_ok else {"metadata": {"id": ""}, "status": {}}
            return made["metadata"]["id"], made["status"].get("node_id", "")
        response = client.rest(role, "POST", "/v1/allocations", spec | ({"owner": owner} if owner else {}))
        made = response.json() if response.is_ok else {}
        return made.get("uuid", ""), made.get("node_uuid") or ""

    for api in "gRPC", "REST":
        made = []
        for role, owner in (Role.STRANGER, ""), (Role.STRANGER, projects[Role.OWNER]), (Role.OWNER_READER, ""):
            allocation, node = allocate(role, api, owner)
            made.append(allocation)
            report.expect(SECTION, not node, f"{role.value} allocates a node that it may not by {api}")
        own, node = allocate(Role.OWNER, api)
        report.expect(SECTION, node == spare, f"the owner cannot allocate its own node by {api}")
        allocation, node = allocate(Role.OWNER, api)
        made.append(allocation)
        report.expect(SECTION, not node, f"the owner allocates a node of no project by {api}")
        if own:
            path = f"/v1/allocations/{own}"
            for role in Role.STRANGER, Role.OWNER:
                if api == "gRPC":
                    change = client.rpc(role, "UpdateAllocation", allocation=own, name="renamed")
                    removal = client.rpc(role, "DeleteAllocation", allocation=own)
                else:
                    change = client.rest(role, "PATCH", path, [{"op": "add", "path": "/name", "value": "renamed"}])
                    removal = client.rest(role, "DELETE", path)
                is_right = change.is_ok == removal.is_ok == (role is Role.OWNER)
                problem = f"{role.value} changes and deletes the owner's allocation by {api}"
                report.expect(SECTION, is_right, f"wrong result when {problem}", (change.status, removal.status))
        for allocation in filter(None, made):
            client.rpc(Role.ADMIN, "DeleteAllocation", allocation=allocation)


def rebuild_as_new_lessee(fixtures: Fixtures) -> None:
    """A rebuild repeats the node's deployment, which must not give the earlier lessee's to the new one."""
    for name in "handed-over", "handed-over-failed":
        fixtures.client.rpc(Role.LESSEE, "PreviewOrder", rebuild={"node": name})
        fixtures.client.rpc(Role.LESSEE, "RebuildNode", node=name)
    for name in "handed-over", "handed-over-failed":
        fixtures.audit.settle(name)
        fixtures.client.rpc(Role.LESSEE, "GetNode", node=name)
        fixtures.client.rest(Role.LESSEE, "GET", f"/v1/nodes/{name}")


def _rest(fixtures: Fixtures, role: Role, path: str) -> dict[str, Any]:
    response = fixtures.client.rest(role, "GET", path)
    return dict(response.json()) if response.is_ok else {}
