"""Compares the results of each release's frozen scripts with the expected ones."""

import argparse
import sys
import tempfile
from pathlib import Path

from harness.compare import regressions
from harness.corrections import corrected
from harness.releases import BIN, FROZEN, RELEASES, REPOSITORY, read_json

from . import sdk
from .lab import Target
from .record import Recording, parts, record


def differences(recording: Recording) -> list[str]:
    target, part = recording.target, recording.part
    problems = []
    for case, frozen in read_json(target.scripts / f"expected/{part}.json").items():
        if case not in recording.results:
            problems.append(f"{case}\n    did not run")
        elif found := regressions(corrected(target.release, f"{part}: {case}", frozen), recording.results[case]):
            log = recording.results[case].get("log", "").splitlines()
            problems.append("\n    ".join([case, *found, *(f"| {line}" for line in log)]))
    return problems + ([recording.error] if recording.error else [])


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("names", nargs="*", help="releases and parts to run (default: all)")
    parser.add_argument("--source", type=Path, default=REPOSITORY, help="the SDK's source tree (default: this one)")
    arguments = parser.parse_args()
    parts_of = {release: list(parts(FROZEN / release / "behaviour")) for release in RELEASES}
    all_parts = list(dict.fromkeys(part for each in parts_of.values() for part in each))
    if unknown := set(arguments.names) - {*RELEASES, *all_parts}:
        parser.error(f"no release or part is named {', '.join(sorted(unknown))}")
    releases = [name for name in RELEASES if name in arguments.names] or RELEASES
    chosen = [name for name in all_parts if name in arguments.names] or all_parts

    with tempfile.TemporaryDirectory() as scratch:
        python = sdk.install(arguments.source, Path(scratch))
        targets = [Target(it, FROZEN / it / "behaviour", FROZEN / it / "cli.json", BIN, python) for it in releases]
        jobs = [(target, part) for part in chosen for target in targets if part in parts_of[target.release]]
        if not jobs:
            parser.error("these releases have none of these parts")
        failures = 0
        for recording in record(jobs):
            problems = differences(recording)
            failures += bool(problems)
            summary = f"{len(recording.results)} cases, {'FAILED' if problems else 'ok'}"
            print(f"{recording.target.release} {recording.part}: {summary}", *problems, sep="\n  ")
    if failures:
        sys.exit(f"{failures} of {len(jobs)} parts differ from their release. See docs/contributing/releases.md.")


if __name__ == "__main__":
    main()
