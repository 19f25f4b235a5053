"""Reads Rust source as rustfmt lays it out. Anything unexpected is an error, so that no page silently loses entries."""

import re
from pathlib import Path

REPOSITORY = Path(__file__).resolve().parents[2]


def read(file: str) -> str:
    """Returns a source file without its tests."""
    return (REPOSITORY / file).read_text().partition("#[cfg(test)]\nmod tests")[0]


def find(pattern: str, file: str) -> str:
    """Returns the first group of the pattern's only match."""
    matches: list[str] = re.findall(pattern, read(file), re.MULTILINE)
    if len(matches) != 1:
        raise SystemExit(f"{file} has {len(matches)} matches of {pattern!r}; update scripts/reference")
    return matches[0]


def doc(lines: str) -> str:
    """Joins the doc comment among some lines."""
    return " ".join(" ".join(re.findall(r"^ *///(.*)", lines, re.MULTILINE)).split())
