"""Runs one part of a release's scripts. The caller needs a network namespace of its own."""

import runpy
import sys
import traceback
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from .lab import Lab, Target
from .parts import Part

# The scripts import from the top-level package `behaviour` in this directory.
IMPORTS = str(Path(__file__).with_name("imports"))


@dataclass(frozen=True)
class Recording:
    # By case. Incomplete if there is an error.
    results: dict[str, Any]
    error: str | None


def load(script: Path) -> dict[str, Any]:
    """Returns the global names of a script."""
    sys.path.insert(0, IMPORTS)
    try:
        return runpy.run_path(str(script))
    finally:
        sys.path.remove(IMPORTS)


def record(target: Target, part: Part) -> Recording:
    results: dict[str, Any] = {}
    try:
        with Lab(target, results, tls=part.name.endswith("_with_tls")) as lab:
            load(part.script)[part.name](lab)
    except Exception:
        return Recording(results, traceback.format_exc())
    return Recording(results, None)
