"""Runs the parts of a release's scripts, each in a process and network namespace of its own."""

import multiprocessing
import runpy
import tempfile
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ProcessPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from harness.namespace import run_isolated
from harness.releases import read_json, write_json

from .lab import Lab, Target

EXAMPLES, VERBS = "examples.py", "verbs.py"

# The parts wait for the cluster most of the time.
CONCURRENCY = 6


@dataclass(frozen=True)
class Recording:
    target: Target
    part: str
    # By case. Incomplete if there is an error.
    results: dict[str, Any]
    error: str | None


def parts(scripts: Path, names: Iterable[str] = (EXAMPLES, VERBS)) -> dict[str, Callable[[Lab], None]]:
    return {part.__name__: part for name in names for part in runpy.run_path(str(scripts / name))["PARTS"]}


def record(jobs: Iterable[tuple[Target, str]]) -> Iterator[Recording]:
    """Runs each part for its target. Yields the recordings in the same order."""
    with ProcessPoolExecutor(CONCURRENCY, multiprocessing.get_context("fork")) as pool:
        yield from pool.map(_record, jobs)


def _record(job: tuple[Target, str]) -> Recording:
    target, part = job
    with tempfile.TemporaryDirectory() as scratch:
        file = Path(scratch, "results.json")

        def run() -> None:
            results: dict[str, Any] = {}
            try:
                with Lab(target, results, tls=part.endswith("_with_tls")) as lab:
                    parts(target.scripts)[part](lab)
            finally:
                write_json(file, results)

        error = None
        try:
            run_isolated(run)
        except AssertionError as failure:
            error = str(failure)
        return Recording(target, part, read_json(file) if file.exists() else {}, error)
