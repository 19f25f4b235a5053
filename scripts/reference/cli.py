"""The command-line reference, from each command's `--help`."""

import re
import subprocess
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from .markdown import anchor, definitions

PROGRAMS = ("bessemer", "bessemer-agent", "bessemer-api", "bessemer-conductor", "bessemer-host", "bessemer-image-cache")
INTRODUCTION = """\
Every command, with its arguments and options. [Command line](../guides/cli.md) explains contexts, output and exit
codes. The options of `bessemer` apply to all of its commands, and other [shared options](#shared-options) are listed
once. An argument without a description is the name or id of a resource."""

# Each group has the options that both of its commands have, and that no earlier group has.
# Every command that has all of them links to the group.
GROUPS = {
    "`--command-id`": ("port delete", "chassis delete"),
    "`--version`": ("node delete", "chassis set"),
    "`--node`": ("port list", "event tail"),
    "Selection": ("node delete", "firmware refresh"),
    "Waiting": ("node manage", "rollout status"),
    "Preconditions": ("node inspect", "node undeploy"),
    "Image source": ("demo", "image prepare"),
    "Partitions": ("node stage", "node validate"),
    "Deployment": ("node validate", "node deploy"),
    "First boot": ("node deploy", "rollout plan"),
    "Raw digest": ("node deploy", "apply"),
    "`--reset`": ("node rebuild", "rollout plan"),
    "Image preparation": ("image prepare", "image prefetch"),
    "Rollout": ("rollout plan", "rollout apply"),
    "Node fields": ("node create", "node set"),
    "Port fields": ("port create", "port set"),
    "Port group fields": ("portgroup create", "portgroup set"),
    "Connector fields": ("volume connector create", "volume connector set"),
    "Target fields": ("volume target create", "volume target set"),
    "Template fields": ("runbook create", "deploy-template create"),
    "Rule fields": ("inspection-rule create", "inspection-rule replace"),
}
# The description of an argument that the introduction explains.
NAME_OR_ID = r"((Names? or ids?|Id)( of the \w+)?\.)?"
# A wrapped description may continue below the names. Only a name is followed by a gap, or fills the column of 16.
SUBCOMMAND = re.compile(r"^  (\S+(?=  )|\S{16,})", re.MULTILINE)

# An argument or option, and its description.
Row = tuple[str, str]


@dataclass
class Command:
    path: list[str]
    about: str
    # The usage line after the path, without the options that the rows describe.
    arguments: str
    rows: list[Row]
    subcommands: list[str]


def page(programs: Path) -> list[str]:
    commands = [command for program in PROGRAMS for command in walk(programs, [program])]
    return ["# Command-line reference", INTRODUCTION, *render(commands, GROUPS)]


def walk(programs: Path, path: list[str]) -> Iterator[Command]:
    # The help shows the values of environment variables, so there must be none.
    command = parse(path, subprocess.check_output([programs / path[0], *path[1:], "--help"], env={}, text=True))
    yield command
    for name in command.subcommands:
        yield from walk(programs, [*path, name])


def parse(path: list[str], text: str) -> Command:
    about, rest = text.split("Usage: ", 1)
    parts = re.split(r"^(\S.*):$", rest, flags=re.MULTILINE)
    sections = dict(zip(parts[1::2], parts[2::2], strict=True))
    lists = [sections.pop(title) for title in list(sections) if title.lower().endswith("commands")]
    subcommands = [name for name in SUBCOMMAND.findall("".join(lists)) if name != "help"]
    sections.pop("Exit codes", None)
    sections.pop("Examples", None)
    if len(path) > 1:
        sections.pop("Global options", None)

    usage = " ".join(["", *parts[0].split()[len(path) :]])
    required = re.findall(r" (--\S+ <\S+>)", usage)
    arguments = re.sub(r" (\[OPTIONS\]|<COMMAND>|--\S+ <\S+>)", "", usage)
    rows = [
        (name, description + " Required." * any(map(name.endswith, required)))
        for section in sections.values()
        for name, description in options(section)
        if name.startswith("-") or not re.fullmatch(NAME_OR_ID, description)
    ]
    return Command(path, re.sub(r"(?<!\n)\n(?!\n)", " ", about.strip()).rstrip(".") + ".", arguments, rows, subcommands)


def options(section: str) -> Iterator[Row]:
    for entry in re.split(r"^ {2,6}(?=[-<\[])", section, flags=re.MULTILINE)[1:]:
        name, description = re.split(r"\s{2,}|$", entry.strip(), maxsplit=1)
        if name in ("-h, --help", "-V, --version"):
            continue
        description = re.sub(r"\n +(?!- )(?=\S)", " ", description.replace("Possible values:", ""))
        description = re.sub(r"\[env: (\w+)=?\]", r"\n\nVariable: `\1`", description)
        description = re.sub(r"\[default: ([^\]]*)\]", r"\n\nDefault: \1", description)
        # A name such as `--retired <true|false>` shows the values already.
        values = "" if "|" in name else r"\n\nValues: \1"
        description = re.sub(r"\[possible values: ([^\]]*)\]", values, description)
        description = re.sub(r"^ +- (\S+):", r"\n`\1`:", description, flags=re.M)
        sentences = [part.strip().rstrip(".") + "." for part in re.split(r"\n\s*\n", description) if part.strip()]
        yield name, " ".join(" ".join(sentences).split())


def shared_rows(commands: Sequence[Command], groups: Mapping[str, tuple[str, str]]) -> dict[str, list[Row]]:
    remaining = {" ".join(command.path[1:]): command.rows for command in commands}
    shared = {}
    for title, (first, second) in groups.items():
        rows = [row for row in remaining.get(first, []) if row in remaining.get(second, [])]
        if not rows:
            raise SystemExit(f"`{first}` and `{second}` share no options for {title}; update scripts/reference/cli.py")
        shared[title] = rows
        remaining = {name: without(own, rows) for name, own in remaining.items()}
    return shared


def without(rows: list[Row], group: list[Row]) -> list[Row]:
    """Removes a group's rows, but only if all of them are present."""
    return [row for row in rows if row not in group] if set(group) <= set(rows) else rows


def render(commands: Sequence[Command], groups: Mapping[str, tuple[str, str]]) -> Iterator[str]:
    shared = shared_rows(commands, groups)
    for command in commands:
        rows, links = command.rows, []
        for title, group in shared.items():
            if (rest := without(rows, group)) != rows:
                rows = rest
                links.append(f"[{title.lower()}](#{anchor(title)})")
        yield f"{'##' if len(command.path) <= 2 else '###'} `{' '.join(command.path)}{command.arguments}`"
        # The more specific groups come later in `groups`, and first here.
        yield command.about + f" Options: {', '.join(reversed(links))}." * bool(links)
        if rows:
            yield describe(rows)
    yield "## Shared options"
    for title, group in shared.items():
        yield from (f"### {title}", describe(group))


def describe(rows: list[Row]) -> str:
    return definitions(["argument", "description"], [(f"`{name}`", description) for name, description in rows])
