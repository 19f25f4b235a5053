"""Generates behaviour/: a release's examples, the scripts, and their results with that release."""

import json
import runpy
import shutil
import tempfile
from collections.abc import Collection, Iterable
from pathlib import Path
from typing import Any

from harness.releases import read_json

from . import sdk
from .extract import extract
from .lab import Target
from .record import EXAMPLES, VERBS, parts, record

SCRIPTS = Path(__file__).with_name("scripts")


def generate(programs: Path, source: Path, release: Path, output: Path) -> None:
    """`release` is the release's directory, which must already have cli.json."""
    frozen = output / "behaviour"
    shutil.copytree(SCRIPTS, frozen, ignore=shutil.ignore_patterns("__*"))
    (frozen / "examples").mkdir()
    extract(source, frozen / "examples")

    cases: list[str] = []
    (frozen / "expected").mkdir()
    with tempfile.TemporaryDirectory() as scratch:
        target = Target(release.name, frozen, release / "cli.json", programs, sdk.install(source, Path(scratch)))
        for recording in record((target, part) for part in parts(frozen)):
            if recording.error:
                raise RuntimeError(f"the part {recording.part} failed:\n{recording.error}")
            failed = {case: it for case, it in recording.results.items() if it.get("exit") or it.get("failures")}
            if failed and recording.part in parts(frozen, [EXAMPLES]):
                raise RuntimeError(f"these examples fail with their own release: {failed}")
            (frozen / f"expected/{recording.part}.json").write_text(_render(recording.results))
            cases += recording.results

    not_run = runpy.run_path(str(frozen / VERBS))["NOT_RUN"]
    if missing := uncovered(read_json(target.commands), [*cases, *not_run]):
        raise RuntimeError(f"run these commands in scripts/verbs.py, or add them to NOT_RUN: {', '.join(missing)}")


def uncovered(commands: Collection[str], cases: Iterable[str]) -> list[str]:
    """Lists the commands of `bessemer`, without groups such as `node`, that start no case."""
    lines = [f"bessemer {case} " for case in cases]
    leaves = [it for it in commands if not any(other.startswith(f"{it} ") for other in commands)]
    return [it for it in leaves if it.startswith("bessemer ") and not any(line.startswith(f"{it} ") for line in lines)]


def _render(results: dict[str, Any]) -> str:
    # One line for each case keeps the file small and searchable.
    lines = []
    for case, result in results.items():
        frozen = {key: value for key, value in result.items() if key != "log"}
        lines.append(f"{json.dumps(case)}: {json.dumps(frozen)}")
    return "{\n" + ",\n".join(lines) + "\n}\n"
