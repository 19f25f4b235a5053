"""Describes the command lines of the programs, and checks that they still parse.

Help text omits aliases and value types, so the parser itself is probed. clap validates each argument as it reads it
and exits when it reaches `--help`, so a probe that ends in `--help` never runs the command.
"""

import re
import subprocess
from collections.abc import Callable, Iterator
from typing import Any

from . import help_text

PROGRAMS = ("bessemer", "bessemer-api", "bessemer-conductor", "bessemer-image-cache", "bessemer-agent", "bessemer-host")

# Values of each type that a flag may have, from the most permissive type to the least. The first one that a flag
# accepts is frozen, so that a change to a narrower or unrelated type is detected.
SAMPLES = (
    "word",
    "state=available",
    "address=BMC",
    "00000000-0000-4000-8000-000000000000",
    "52:54:00:00:00:01",
    "127.0.0.1:27949",
    "127.0.0.1",
    "127.0.0.10,127.0.0.20",
    "http://127.0.0.1:27949",
    "ab" * 32,
    "ab" * 32 + "@7",
    "2026-01-01T00:00:00Z",
    "90s",
    "10%",
    "access/native_vlan=10",
    "0.5",
    "-1",
    "4294967296",
    "65536",
    "256",
    "7",
    "1",
    "true",
    '{"key": 1}',
    "[]",
    "1=127.0.0.1",
    "extra.rack",
    "extra.rack=1",
)

# Runs a program, given its name and arguments.
Run = Callable[..., subprocess.CompletedProcess[str]]

# Maps each command, such as "bessemer node list", to its description.
Listing = dict[str, dict[str, Any]]


class Parser:
    """The argument parser of one command."""

    def __init__(self, run: Run, command: str) -> None:
        self._run, self._command = run, command.split()

    def probe(self, *words: str) -> subprocess.CompletedProcess[str]:
        # Twice, in case the last of `words` consumes the first one as its value.
        return self._run(*self._command, *words, "--help", "--help")

    def accepts(self, *words: str) -> bool:
        return self.probe(*words).returncode == 0

    def first_accepted(self, entry: help_text.Entry, *before: str, prefix: str = "") -> str:
        for sample in (*entry.values, *SAMPLES):
            if self.accepts(*before, prefix + sample):
                return sample
        raise RuntimeError(f"{' '.join(self._command)}: add a value for {entry.name} to SAMPLES")

    def canonical_name(self, flag: str, takes_value: bool) -> str:
        """Resolves a hidden alias: the error for a missing or surplus value names the flag that it stands for."""
        match = re.search(r"for '(--[\w-]+)", self.probe(flag if takes_value else f"{flag}=x").stderr)
        return match[1] if match else flag


def describe(run: Run) -> Listing:
    listing: Listing = {}
    pending = list(PROGRAMS)
    known: dict[str, dict[str, Any]] = {}  # By help text: many commands share their flags.
    while pending:
        command = pending.pop(0)
        parser = Parser(run, command)
        shown = help_text.parse(parser.probe().stdout)
        pending[:0] = [f"{command} {name}" for name in shown.commands]
        for entry in shown.flags.values():
            if entry.text not in known:
                known[entry.text] = _describe_flag(parser, entry)
        flags = {name: known[entry.text] for name, entry in shown.flags.items()}
        global_flags = listing.get(command.split()[0], {}).get("flags", {})
        inherited = [name for name, flag in flags.items() if global_flags.get(name) == flag]
        arguments: list[dict[str, Any]] = []
        for entry in shown.arguments:
            sample = parser.first_accepted(entry, *(argument["sample"] for argument in arguments))
            arguments.append({"name": entry.name, "sample": sample, "values": entry.values})
        listing[command] = {
            "arguments": arguments,
            "flags": {name: flag for name, flag in flags.items() if name not in inherited},
            "inherited": " ".join(inherited),
            "required": shown.required,
        }
    return listing


def _describe_flag(parser: Parser, entry: help_text.Entry) -> dict[str, Any]:
    flag: dict[str, Any] = {"short": entry.short, "env": entry.env, "values": entry.values}
    if entry.takes_value:
        flag["sample"] = parser.first_accepted(entry, prefix=f"{entry.name}=")
        flag["repeatable"] = parser.accepts(*[f"{entry.name}={flag['sample']}"] * 2)
    return {key: value for key, value in flag.items() if value}


def regressions(frozen: Listing, run: Run) -> list[str]:
    problems = []
    for command, old in frozen.items():
        parser = Parser(run, command)
        probe = parser.probe()
        if probe.returncode != 0:
            problems.append(f"{command} is missing")
            continue
        shown = help_text.parse(probe.stdout)
        global_flags = frozen[command.split()[0]]["flags"]
        flags = {name: global_flags[name] for name in old["inherited"].split()} | old["flags"]
        changes = [*_flag_changes(parser, flags, old["required"], shown), *_argument_changes(parser, old, shown)]
        problems += [f"{command}: {change}" for change in changes]
    return problems


def _flag_changes(
    parser: Parser, flags: dict[str, Any], required: list[list[str]], shown: help_text.Help
) -> Iterator[str]:
    uses, renamed = [], {}
    for name, old in flags.items():
        takes_value = "sample" in old
        renamed[name] = name if name in shown.flags else parser.canonical_name(name, takes_value)
        new = shown.flags.get(renamed[name])
        # These two end the parsing, so they would hide the flags after them.
        if takes_value or name not in ("--help", "--version"):
            uses.append([f"{name}={old['sample']}" if takes_value else name] * (2 if old.get("repeatable") else 1))
        elif new is None:
            yield f"{name} is missing"
        # A value that needs `=` does not take the next word.
        if new and new.takes_value and not takes_value and f"{new.name}[=" not in new.text:
            yield f"{name} now takes a value"
        if "env" in old and old["env"] != (new and new.env):
            yield f"{name} no longer reads {old['env']}"
        if "short" in old and old["short"] != (new and new.short):
            if parser.canonical_name(old["short"], takes_value) != renamed[name]:
                yield f"{name} lost {old['short']}"
        for value in old.get("values", []):
            if not (new and value in new.values) and not parser.accepts(f"{name}={value}"):
                yield f"{name} lost the value {value}"
    # One probe for all flags, unless it fails.
    if not parser.accepts(*(word for use in uses for word in use)):
        yield from (f"`{' '.join(use)}` is rejected" for use in uses if not parser.accepts(*use))
    for group in shown.required:
        if not any({renamed.get(name, name) for name in old} <= set(group) for old in required):
            yield f"{' or '.join(group)} is now required"


def _argument_changes(parser: Parser, old: dict[str, Any], shown: help_text.Help) -> Iterator[str]:
    words: list[str] = []
    for position, argument in enumerate(old["arguments"]):
        listed = shown.arguments[position].values if position < len(shown.arguments) else []
        for value in argument["values"]:
            if value not in listed and not parser.accepts(*words, value):
                yield f"{argument['name']} lost the value {value}"
        words += [argument["sample"]] * (2 if argument["name"].endswith("...") else 1)
    if words and not parser.accepts(*words):
        yield f"the arguments `{' '.join(words)}` are rejected"
    was_required = sum(argument["name"].startswith("<") for argument in old["arguments"])
    if sum(entry.name.startswith("<") for entry in shown.arguments) > was_required:
        yield "more arguments are required"
