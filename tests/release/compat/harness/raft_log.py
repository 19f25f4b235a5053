"""Finds commands in a member's log."""

import json
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

# A command in an uncompressed entry: its length, then its JSON.
COMMAND = re.compile(rb'(\0\0..)(?=\{"id":")', re.DOTALL)


def commands(data_dir: Path) -> Iterator[Any]:
    """Yields the uncompressed commands, in the order of the log."""
    for segment in sorted(data_dir.glob("log/log-*")):
        content = segment.read_bytes()
        for match in COMMAND.finditer(content):
            yield json.loads(content[match.end() : match.end() + int.from_bytes(match[1])])


def commands_by_actor(data_dir: Path) -> dict[str, Any]:
    """Returns the body of each actor's last uncompressed command."""
    return {command["actor"]: command["body"] for command in commands(data_dir)}
