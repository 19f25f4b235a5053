"""The event reference, from the JSON Schema that the domain crate generates."""

import json
import re
from typing import Any

from .markdown import code, table
from .source import REPOSITORY

INTRODUCTION = """\
Every event type, with the fields of its `data`. The [JSON Schema](../schemas/events-v1.json) has their types.
[Events](../guides/events.md) explains the record and how to subscribe."""
OF_OTHERS = "These resources are only created, updated and deleted. The data of the first two events is `spec`."
CHANGES = {"created": "`spec`", "updated": "`spec`", "deleted": ""}


def page() -> list[str]:
    schema = json.loads((REPOSITORY / "docs/schemas/events-v1.json").read_text())
    groups: dict[str, list[list[str]]] = {}
    # The last variant stands for the types of later versions.
    for event in schema["$defs"]["Event"]["oneOf"][:-1]:
        name = event["properties"]["type"]["const"]
        row = [f"`{name}`", event["description"], code(fields(event["properties"]["data"]))]
        groups.setdefault(name.split(".")[0], []).append(row)
    blocks = ["# Event reference", INTRODUCTION]
    plain = [group for group, rows in groups.items() if is_plain(group, rows)]
    for group, rows in groups.items():
        if group not in plain:
            blocks += [f"## `{group}`", table(["type", "meaning", "data"], rows)]
    resources = [[re.sub(r"\b(An?|a) | was created\.$", "", groups[it][0][1]), types(it)] for it in plain]
    return [*blocks, "## Other resources", OF_OTHERS, table(["resource", "types"], resources)]


def types(group: str) -> str:
    return code(f"{group}.{change}" for change in CHANGES)


def is_plain(group: str, rows: list[list[str]]) -> bool:
    """Whether a resource has only the events that `OF_OTHERS` describes."""
    expected = [(f"`{group}.{change}`", data) for change, data in CHANGES.items()]
    return [(name, data) for name, _, data in rows] == expected


def fields(data: dict[str, Any]) -> list[str]:
    return sorted({name for variant in data.get("oneOf", [data]) for name in variant.get("properties", {})})
