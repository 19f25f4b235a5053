"""The command-line reference, from each command's `--help`."""

import re
import subprocess
from collections.abc import Iterator
from pathlib import Path

from .markdown import table

PROGRAMS = ("bessemer", "bessemer-agent", "bessemer-api", "bessemer-conductor", "bessemer-host", "bessemer-image-cache")
INTRODUCTION = """\
Every command, with its arguments and options. [Command line](../guides/cli.md) explains contexts, output and exit
codes. Global options are listed once, under `bessemer`."""


def page(programs: Path) -> list[str]:
    blocks = ["# Command-line reference", INTRODUCTION]
    for program in PROGRAMS:
        blocks += describe(programs, [program])
    return blocks


def describe(programs: Path, command: list[str]) -> Iterator[str]:
    # The help shows the values of environment variables, so there must be none.
    text = subprocess.check_output([programs / command[0], *command[1:], "--help"], env={}, text=True)
    about, rest = text.split("Usage: ", 1)
    parts = re.split(r"^(\S.*):$", rest, flags=re.MULTILINE)
    sections = dict(zip(parts[1::2], parts[2::2], strict=True))
    groups = [sections.pop(title) for title in list(sections) if title.lower().endswith("commands")]
    subcommands = re.findall(r"^  (\S+)", "".join(groups), re.MULTILINE)
    sections.pop("Exit codes", None)
    sections.pop("Examples", None)
    if len(command) > 1:
        sections.pop("Global options", None)

    yield f"{'##' if len(command) <= 2 else '###'} `{' '.join(command)}`"
    yield re.sub(r"(?<!\n)\n(?!\n)", " ", about.strip()).rstrip(".") + "."
    yield "    " + " ".join(parts[0].split())
    if rows := [row for section in sections.values() for row in options(section)]:
        yield table(["argument", "description"], rows)
    for name in subcommands:
        if name != "help":
            yield from describe(programs, [*command, name])


def options(section: str) -> Iterator[tuple[str, str]]:
    for entry in re.split(r"^ {2,6}(?=[-<\[])", section, flags=re.MULTILINE)[1:]:
        name, description = re.split(r"\s{2,}|$", entry.strip(), maxsplit=1)
        if name in ("-h, --help", "-V, --version"):
            continue
        description = re.sub(r"\n +(?!- )(?=\S)", " ", description.replace("Possible values:", ""))
        description = re.sub(r"\[env: (\w+)=?\]", r"\n\nVariable: `\1`", description)
        description = re.sub(r"\[default: ([^\]]*)\]", r"\n\nDefault: \1", description)
        description = re.sub(r"\[possible values: ([^\]]*)\]", r"\n\nValues: \1", description)
        description = re.sub(r"^ +- (\S+):", r"\n`\1`:", description, flags=re.M)
        sentences = [part.strip().rstrip(".") + "." for part in re.split(r"\n\s*\n", description) if part.strip()]
        yield f"`{name}`", " ".join(sentences)
