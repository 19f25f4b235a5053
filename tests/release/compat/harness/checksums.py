"""Writes and verifies SHA256SUMS, in the format of `sha256sum`, with paths relative to the repository."""

import hashlib
from collections.abc import Mapping
from pathlib import Path

NAME = "SHA256SUMS"

# Command, event and state fixtures of the domain crate. Its own tests replay them.
DOMAIN_FIXTURES = "crates/domain/tests/core/frozen"

# The lists are frozen too, and those up to 2ab018ff have the first prefix for the files under the second.
LISTED_PREFIX, ACTUAL_PREFIX = "tests/compat/frozen/", "tests/release/compat/frozen/"


def lists_of(release: Path) -> list[Path]:
    """Returns a release's SHA256SUMS, and the SHA256SUMS.PART of each part that was added later."""
    return [release / NAME, *sorted(release.glob(f"{NAME}.*"))]


def digest(path: Path) -> str:
    return hashlib.sha256(path.read_bytes()).hexdigest()


def files_under(directory: Path) -> list[Path]:
    return sorted(path for path in directory.rglob("*") if path.is_file())


def render(files: Mapping[str, Path]) -> str:
    return "".join(f"{digest(path)}  {name}\n" for name, path in sorted(files.items()))


def parse(text: str) -> dict[str, str]:
    """Maps the path that each file has in this tree to its digest."""
    return {line[66:].replace(LISTED_PREFIX, ACTUAL_PREFIX, 1): line[:64] for line in text.splitlines()}


def verify(sums: Mapping[str, str], root: Path) -> list[str]:
    problems = []
    for name, expected in sums.items():
        if not (root / name).is_file():
            problems.append(f"{name} is missing")
        elif digest(root / name) != expected:
            problems.append(f"{name} has changed")
    return problems
