"""Runs one part of a release's scripts, in a process and network namespace of its own."""

import json
import runpy
import tempfile
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from harness.namespace import run_isolated

from .lab import Lab, Target
from .parts import Part


@dataclass(frozen=True)
class Recording:
    # By case. Incomplete if there is an error.
    results: dict[str, Any]
    error: str | None


def record(target: Target, part: Part) -> Recording:
    with tempfile.TemporaryDirectory() as scratch:
        file = Path(scratch, "results.json")

        def run() -> None:
            results: dict[str, Any] = {}
            try:
                with Lab(target, results, tls=part.name.endswith("_with_tls")) as lab:
                    runpy.run_path(str(part.script))[part.name](lab)
            finally:
                file.write_text(json.dumps(results))

        error = None
        try:
            run_isolated(run)
        except AssertionError as failure:
            error = str(failure)
        return Recording(json.loads(file.read_text()) if file.exists() else {}, error)
