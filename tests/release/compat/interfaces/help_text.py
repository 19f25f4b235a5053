"""Parses the `--help` output of a clap program."""

import re
from dataclasses import dataclass, field

# A wrapped description may continue below the names. Only a name is followed by a gap, or fills the column of 16.
COMMAND = re.compile(r"^  (\S+(?=  )|\S{16,})")


@dataclass
class Entry:
    """A flag or a positional argument."""

    # `--name` for a flag; `<NAME>`, `[NAME]` or `[NAME]...` for a positional argument.
    name: str
    short: str | None = None
    takes_value: bool = False
    text: str = ""

    @property
    def env(self) -> str | None:
        match = re.search(r"\[env:\s+(\w+)", self.text)
        return match[1] if match else None

    @property
    def values(self) -> list[str]:
        if match := re.search(r"\[possible\s+values:\s+([^\]]+)\]", self.text):
            return re.split(r",\s+", match[1])
        return re.findall(r"^\s+- ([\w-]+)", self.text.partition("Possible values:")[2], re.MULTILINE)


@dataclass
class Help:
    commands: list[str] = field(default_factory=list)
    arguments: list[Entry] = field(default_factory=list)
    flags: dict[str, Entry] = field(default_factory=dict)
    # From the usage line. Each item lists alternative flags, of which one must be given.
    required: list[list[str]] = field(default_factory=list)


def parse(text: str) -> Help:
    result, section, entry = Help(), "", Entry("")
    for line in text.splitlines():
        if line.startswith("Usage: "):
            groups = re.findall(r"<--(?:[^<>]|<[^<>]*>)*>|--[\w-]+", line)
            result.required = [re.findall(r"--[\w-]+", group) for group in groups]
        elif re.fullmatch(r"[A-Z][\w ]*:", line):
            section, entry = line, Entry("")
        elif section.lower().endswith("commands:"):
            result.commands += [name for name in COMMAND.findall(line) if name != "help"]
        elif match := re.match(r"(?:  (-\w), | {6})(--[\w-]+)(?:\.\.\.)?( \[?<|\[?=)?", line):
            entry = result.flags[match[2]] = Entry(match[2], match[1], bool(match[3]), line)
        elif section and (match := re.match(r"  ([<\[]\S+)", line)):
            entry = Entry(match[1], takes_value=True, text=line)
            result.arguments.append(entry)
        else:
            entry.text += "\n" + line
    return result
