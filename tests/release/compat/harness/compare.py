"""Compares a frozen JSON value with the current one."""

import json
from typing import Any


def regressions(frozen: Any, current: Any, path: str = "") -> list[str]:
    """Lists what `current` has lost or changed. Added object keys are compatible; added list items are not."""
    problems: list[str] = []
    if isinstance(frozen, dict) and isinstance(current, dict):
        for key, value in frozen.items():
            inner = f"{path}.{key}" if path else key
            problems += regressions(value, current[key], inner) if key in current else [f"{inner} is missing"]
    elif isinstance(frozen, list) and isinstance(current, list):
        if len(frozen) != len(current):
            return [f"{path} had {len(frozen)} items and has {len(current)}"]
        for index, (old, new) in enumerate(zip(frozen, current, strict=True)):
            problems += regressions(old, new, f"{path}[{index}]")
    # Python considers 1, 1.0 and True equal; clients in other languages do not.
    elif type(frozen) is not type(current) or frozen != current:
        problems.append(f"{path} was {json.dumps(frozen)[:200]} and is {json.dumps(current)[:200]}")
    return problems
