"""Finds the parts of a release's scripts, and compares a part's results with the frozen ones."""

import ast
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from ..harness.compare import regressions
from ..harness.corrections import corrected
from ..harness.releases import read_json


@dataclass(frozen=True)
class Part:
    """A function that a script lists in `PARTS`. It gets a cluster of its own."""

    name: str
    script: Path

    @property
    def runs_examples(self) -> bool:
        return self.script.name == "examples.py"

    def differences(self, results: Mapping[str, Any]) -> list[str]:
        """Lists each case that lacks its frozen result, after corrections."""
        behaviour, problems = self.script.parent, []
        for case, frozen in read_json(behaviour / f"expected/{self.name}.json").items():
            expected = corrected(behaviour.parent.name, f"{self.name}: {case}", frozen)
            if found := regressions(expected, results[case]) if case in results else ["did not run"]:
                log = results.get(case, {}).get("log", "").splitlines()
                problems.append("\n    ".join([case, *found, *(f"| {line}" for line in log)]))
        return problems


def parts(directory: Path) -> list[Part]:
    """Lists the parts in a release's directory `behaviour`. Runs none of its code."""
    found: dict[str, Part] = {}
    for script in sorted(directory.glob("*.py")):
        for name in _listed(script):
            if name in found:
                raise ValueError(f"two parts are named `{name}`")
            found[name] = Part(name, script)
    if not found:
        raise FileNotFoundError(f"{directory} has no frozen behaviour")
    return list(found.values())


def _listed(script: Path) -> list[str]:
    for statement in ast.parse(script.read_bytes()).body:
        match statement:
            case ast.Assign(targets=[ast.Name(id="PARTS")], value=value):
                return [node.id for node in ast.walk(value) if isinstance(node, ast.Name)]
    return []
