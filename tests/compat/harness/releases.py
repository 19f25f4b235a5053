"""Locates the frozen releases and runs test cases once for each."""

import json
import os
import unittest
from collections.abc import Callable
from pathlib import Path
from typing import Any, ClassVar

COMPAT = Path(__file__).resolve().parents[1]
REPOSITORY = COMPAT.parents[1]
FROZEN = COMPAT / "frozen"
INPUTS = COMPAT / "inputs"
BIN = Path(os.environ.get("BESSEMER_BIN") or REPOSITORY / "target/debug").resolve()

# Listed explicitly, so that deleting a directory fails the tests instead of skipping them.
RELEASES = ("0695960", "a985217", "93a28b3b")


def since(release: str) -> tuple[str, ...]:
    return RELEASES[RELEASES.index(release) :]


def read_json(path: Path) -> Any:
    return json.loads(path.read_text(encoding="utf-8"))


def write_json(path: Path, value: object) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(json.dumps(value, indent=1, ensure_ascii=False) + "\n", encoding="utf-8")


class ReleaseCase(unittest.TestCase):
    """A test case that `per_release` instantiates for each of its `releases`."""

    releases: ClassVar[tuple[str, ...]] = RELEASES
    frozen: ClassVar[Path]

    def assert_compatible(self, problems: list[str]) -> None:
        if problems:
            shown = "\n  ".join(problems[:40])
            self.fail(f"{len(problems)} incompatibilities with release {self.frozen.name}:\n  {shown}")


def per_release(namespace: dict[str, Any]) -> Callable[..., unittest.TestSuite]:
    """Returns the `load_tests` hook for the test module whose globals are `namespace`."""

    def load_tests(loader: unittest.TestLoader, *_: object) -> unittest.TestSuite:
        suite = unittest.TestSuite()
        for case in namespace.values():
            if not isinstance(case, type) or not issubclass(case, unittest.TestCase) or case is ReleaseCase:
                continue
            if not issubclass(case, ReleaseCase):
                suite.addTests(loader.loadTestsFromTestCase(case))
                continue
            for release in case.releases:
                attributes = {"frozen": FROZEN / release, "__module__": case.__module__}
                suite.addTests(loader.loadTestsFromTestCase(type(f"{case.__name__}_{release}", (case,), attributes)))
        return suite

    return load_tests
