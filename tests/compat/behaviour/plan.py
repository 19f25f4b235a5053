"""Decides which releases share the run of a part, and compares its results with each of them."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from harness.compare import regressions
from harness.corrections import corrected
from harness.releases import read_json

from .parts import Part, parts


@dataclass(frozen=True)
class Expectation:
    """What one release expects of one part."""

    # The release's directory.
    release: Path
    part: Part
    # The corrected results by case, in the order in which the cases ran.
    results: dict[str, Any]

    def includes(self, other: "Expectation") -> bool:
        """Whether a run of this part also does the work of `other`.

        Equal code does not suffice, because a script skips the cases that its release cannot run.
        The added cases of a release must not change the results of the common ones either.
        """
        return (
            (self.part.name, self.part.code) == (other.part.name, other.part.code)
            and self.part.files >= other.part.files
            and [case for case in self.results if case in other.results] == list(other.results)
            and not regressions(other.results, self.results)
        )


@dataclass(frozen=True)
class Run:
    # The script of the first one runs. It includes the others.
    expectations: list[Expectation]

    @property
    def name(self) -> str:
        return "-".join([self.expectations[0].part.name, *(it.release.name for it in self.expectations)])

    def differences(self, results: Mapping[str, Any]) -> list[str]:
        """Lists each difference once, with the releases that it affects."""
        affected: dict[str, list[str]] = {}
        for expectation in self.expectations:
            for case, expected in expectation.results.items():
                if found := regressions(expected, results[case]) if case in results else ["did not run"]:
                    log = results.get(case, {}).get("log", "").splitlines()
                    problem = "\n    ".join([case, *found, *(f"| {line}" for line in log)])
                    affected.setdefault(problem, []).append(expectation.release.name)
        return [f"{', '.join(releases)}: {problem}" for problem, releases in affected.items()]


def plan(releases: Iterable[Path]) -> list[Run]:
    """Assigns each part of each release to one run. Takes their directories, the oldest first."""
    runs: list[Run] = []
    for release in reversed(list(releases)):
        for expectation in _expectations(release):
            if run := next((it for it in runs if it.expectations[0].includes(expectation)), None):
                run.expectations.append(expectation)
            else:
                runs.append(Run([expectation]))
    return runs


def _expectations(release: Path) -> Iterable[Expectation]:
    if not (found := parts(release / "behaviour")):
        raise FileNotFoundError(f"{release} has no frozen behaviour")
    for part in found:
        frozen = read_json(release / f"behaviour/expected/{part.name}.json")
        results = {case: corrected(release.name, f"{part.name}: {case}", it) for case, it in frozen.items()}
        yield Expectation(release, part, results)
