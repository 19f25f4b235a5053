"""The event reference, from the JSON Schema that the domain crate generates."""

import json
from typing import Any

from .markdown import code, table
from .source import REPOSITORY

INTRODUCTION = """\
Every event type, with the fields of its `data`. The [JSON Schema](../schemas/events-v1.json) has their types.
[Events](../guides/events.md) explains the record and how to subscribe."""


def page() -> list[str]:
    schema = json.loads((REPOSITORY / "docs/schemas/events-v1.json").read_text())
    groups: dict[str, list[list[str]]] = {}
    # The last variant stands for the types of later versions.
    for event in schema["$defs"]["Event"]["oneOf"][:-1]:
        name = event["properties"]["type"]["const"]
        row = [f"`{name}`", event["description"], code(fields(event["properties"]["data"]))]
        groups.setdefault(name.split(".")[0], []).append(row)
    blocks = ["# Event reference", INTRODUCTION]
    for group, rows in groups.items():
        blocks += [f"## `{group}`", table(["type", "meaning", "data"], rows)]
    return blocks


def fields(data: dict[str, Any]) -> list[str]:
    return sorted({name for variant in data.get("oneOf", [data]) for name in variant.get("properties", {})})
