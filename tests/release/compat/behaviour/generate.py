"""Generates behaviour/: a release's examples, the scripts, and their results with that release."""

import multiprocessing
import shutil
from collections.abc import Collection, Iterable
from concurrent.futures import ProcessPoolExecutor
from functools import partial
from pathlib import Path

from tests.testbed import namespace

from ..harness.releases import read_json, write_json
from . import sdk
from .extract import extract
from .lab import Target
from .parts import parts
from .record import load, record

SCRIPTS = Path(__file__).with_name("scripts")

# The parts wait for the cluster most of the time.
CONCURRENCY = 6


def generate(programs: Path, source: Path, release: Path, output: Path) -> None:
    """`release` is the release's directory, which must already have cli.json."""
    frozen = output / "behaviour"
    shutil.copytree(SCRIPTS, frozen, ignore=shutil.ignore_patterns("__*"))
    (frozen / "examples").mkdir()
    extract(source, frozen / "examples")

    cases: list[str] = []
    all_parts, context = parts(frozen), multiprocessing.get_context("fork")
    target = Target(programs, sdk.install(source))
    with ProcessPoolExecutor(CONCURRENCY, context, initializer=namespace.enter) as pool:
        for part, recording in zip(all_parts, pool.map(partial(record, target), all_parts), strict=True):
            if recording.error:
                raise RuntimeError(f"the part {part.name} failed:\n{recording.error}")
            failed = {case: it for case, it in recording.results.items() if it.get("exit") or it.get("failures")}
            if failed and part.runs_examples:
                raise RuntimeError(f"these examples fail with their own release: {failed}")
            for result in recording.results.values():
                result.pop("log", None)
            write_json(frozen / f"expected/{part.name}.json", recording.results)
            cases += recording.results

    not_run = load(frozen / "verbs.py")["NOT_RUN"]
    if missing := uncovered(read_json(release / "cli.json"), [*cases, *not_run]):
        raise RuntimeError(f"run these commands in behaviour/scripts, or add them to NOT_RUN: {', '.join(missing)}")


def uncovered(commands: Collection[str], cases: Iterable[str]) -> list[str]:
    """Lists the commands of `bessemer`, without groups such as `node`, that start no case."""
    lines = [f"bessemer {case} " for case in cases]
    leaves = [it for it in commands if not any(other.startswith(f"{it} ") for other in commands)]
    return [it for it in leaves if it.startswith("bessemer ") and not any(line.startswith(f"{it} ") for line in lines)]
