"""Calls and steps that several parts of the table use."""

from tests.testbed.redfish import Json

from ..calls import rest, until
from ..row import Call, Step

ACCEPTED, NO_CONTENT, REDIRECTED = "^status 202", "^status 204", "^status 303"


def field(key: str, value: str) -> str:
    """Matches a member of a JSON object, as Bessemer or Ironic writes it."""
    return f'"{key}": ?{value}'


def shows(node: str, pattern: str) -> Call:
    return rest(f"GET /v1/nodes/{node}", pattern)


def reaches(node: str, state: str) -> Step:
    return until(
        shows(node, "(?s)^(?=.*" + field("provision_state", f'"{state}")') + ".*" + field("reservation", "null"))
    )


def patch(path: str, value: object) -> list[Json]:
    return [{"op": "add", "path": path, "value": value}]


def provision(node: str, target: str, **fields: object) -> Call:
    return rest(f"PUT /v1/nodes/{node}/states/provision", ACCEPTED, {"target": target, **fields})
