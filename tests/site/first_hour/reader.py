"""Types the commands of guides at a pseudo-terminal, and compares their output with the guides' samples.

A step is an indented block of commands. Its sample is the `text` block that follows it, if any. A sample is an excerpt:
it may start and end anywhere, and a line `…` stands for omitted lines. The other lines must be whole and consecutive.
"""

import fcntl
import os
import pty
import re
import select
import struct
import subprocess
import termios
import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from tests.testbed.checks import Failure, check

# Covers two boots on an emulated processor that is shared with other work.
STEP_SECONDS = 1500
BLOCK = re.compile(r"^```text\n(?P<sample>(?s:.*?))^```$|^<!--(?P<comment>(?s:.*?))-->|(?<=\n\n)(?:    .*\n)+", re.M)
QUESTION = re.compile(r"(\[y/N\]|\(yes/no/\[fingerprint\]\)\?) \Z")
# What may differ between two runs.
VARIABLE = {
    "TIME": r"\b\d{8}T\d{6}\b|\b\d{4}-\d\d-\d\d[T ][\d:.]+Z?",
    "DURATION": r"\b(\d+(\.\d+)?(ms|s|m|h))+\b",
    "FINGERPRINT": r"\b[0-9a-fA-F]{64}\b|\b([0-9a-fA-F]{2}:){31}[0-9a-fA-F]{2}\b|SHA256:[\w+/]{43}",
    # The test system is built from the ramdisk.
    "IMAGE-SIZE": r"\b\d{3}(\.\d)? MiB\b",
    "VERSION": r"(?<=Bessemer )\d+\.\d+\.\d+",
}


@dataclass
class Step:
    # As PAGE:LINE.
    place: str
    commands: str
    # The HTML comments since the previous step, without their delimiters.
    comments: list[str]
    sample: str = ""


def parse(guide: Path) -> list[Step]:
    text = guide.read_text()
    steps: list[Step] = []
    comments: list[str] = []
    for block in BLOCK.finditer(text):
        line = text.count("\n", 0, block.start()) + 1
        place = f"{guide.name}:{line}"
        if block["comment"] is not None:
            comments.append(block["comment"].strip())
        elif block["sample"] is None:
            steps.append(Step(place, re.sub(r"(?m)^    ", "", block[0]), comments))
            comments = []
        else:
            check(steps and not steps[-1].sample, f"{place}: the sample follows no command")
            steps[-1].sample = block["sample"]
    return steps


def normalize(text: str) -> list[str]:
    for name, pattern in VARIABLE.items():
        text = re.sub(pattern, name, text)
    return [" ".join(line.split()) for line in text.splitlines() if line.strip()]


def first_mismatch(sample: str, output: str) -> str | None:
    """Returns the first line of the sample that the output lacks at that place."""
    lines = normalize(output)
    # The positions in `lines` at which the rest of the sample may start.
    positions = list(range(len(lines)))
    for line in normalize(sample):
        if line == "…":
            positions = list(range(min(positions, default=0), len(lines)))
        elif not (positions := [it + 1 for it in positions if lines[it : it + 1] == [line]]):
            return line
    return None


def screen(received: bytes) -> str:
    """Returns the text that stays on the terminal, where progress displays redraw their lines."""
    lines, row, has_returned = [""], 0, False
    for part in re.split(r"(\x1b\[[\d;?]*[a-zA-Z]|\r|\n)", received.decode(errors="replace")):
        if part == "\n":
            row += 1
            lines += [""] * (row + 1 - len(lines))
        elif part == "\r":
            has_returned = True
        elif up := re.fullmatch(r"\x1b\[(\d+)A", part):
            row = max(0, row - int(up[1]))
        elif part == "\x1b[2K":
            lines[row] = ""
        elif part == "\x1b[J":
            lines[row:] = [""]
        elif part and not part.startswith("\x1b"):
            lines[row] = part if has_returned else lines[row] + part
            has_returned = False
    return "\n".join(lines)


class Reader:
    """Follows each guide in its order, and may change between guides after any step."""

    def __init__(
        self, guides: Sequence[Path], substitutions: Mapping[str, str], env: Mapping[str, str], transcript: Path
    ) -> None:
        """`substitutions` maps regular expressions, each of which must match a command, to their replacements."""
        self._guides, self._env, self._transcript = list(map(parse, guides)), env, transcript
        self._differences: list[str] = []
        steps = self._remaining()
        for pattern, replacement in substitutions.items():
            check(any(re.search(pattern, it.commands) for it in steps), f"no command matches `{pattern}`")
            for step in steps:
                step.commands = re.sub(pattern, replacement, step.commands)

    def upcoming(self, expected: str) -> str:
        """Returns the commands of the next step, which must contain `expected` in exactly one guide."""
        return self._guide_at(expected)[0].commands

    def follow(self, expected: str, *, questions: int = 0, before_answer: Callable[[], None] = lambda: None) -> str:
        """Runs the next step, and agrees to its questions, which its sample must show. Returns its output."""
        step = self._guide_at(expected).pop(0)
        output = self.type(step.commands, questions=questions, before_answer=before_answer)
        if line := first_mismatch(step.sample, output):
            self._differences.append(f"{step.place}: the output lacks this line of the sample: {line}")
        if len(re.findall(r"(\] y|\? yes)$", step.sample, re.M)) != questions:
            self._differences.append(f"{step.place}: the sample must show {questions} answered questions")
        return output

    def finish(self) -> None:
        """Differences are reported only here, so that one run yields all new samples."""
        self._differences += [f"{step.place}: the test did not run this step" for step in self._remaining()]
        check(not self._differences, "\n".join(self._differences))

    def type(
        self,
        commands: str,
        *,
        questions: int | None = 0,
        before_answer: Callable[[], None] = lambda: None,
        fails: bool = False,
    ) -> str:
        """Runs commands that must ask this many questions, or any number. Returns what the terminal shows."""
        self._record(f"$ {commands.strip()}\n")
        start, received, asked = time.monotonic(), b"", 0
        terminal, device = pty.openpty()
        fcntl.ioctl(terminal, termios.TIOCSWINSZ, struct.pack("4H", 50, 160, 0, 0))
        shell = ["setsid", "--ctty", "bash", "-euo", "pipefail", "-c", commands]
        process = subprocess.Popen(shell, env=self._env, stdin=device, stdout=device, stderr=device)
        os.close(device)
        try:
            while select.select([terminal], [], [], max(0, start + STEP_SECONDS - time.monotonic()))[0]:
                try:
                    data = os.read(terminal, 65536)
                except OSError:
                    # Linux returns EIO once all processes have closed the terminal.
                    break
                received += data
                if question := QUESTION.search(screen(received[-1000:])):
                    asked += 1
                    is_expected = questions is None or asked <= questions
                    check(is_expected, f"`{commands.strip()}` asked an unexpected question")
                    before_answer()
                    os.write(terminal, b"y\n" if question[1] == "[y/N]" else b"yes\n")
            else:
                raise Failure(f"`{commands.strip()}` took more than {STEP_SECONDS} s")
            status = process.wait(STEP_SECONDS)
        finally:
            process.kill()
            os.close(terminal)
            output = screen(received)
            self._record(f"{output.rstrip()}\n({time.monotonic() - start:.0f} s)\n\n")
        check((status != 0) == fails, f"`{commands.strip()}` exited with {status}")
        check(questions in (None, asked), f"`{commands.strip()}` asked {asked} questions, not {questions}")
        return output

    def _remaining(self) -> list[Step]:
        return [step for steps in self._guides for step in steps]

    def _guide_at(self, expected: str) -> list[Step]:
        found = [steps for steps in self._guides if steps and expected in steps[0].commands]
        check(len(found) == 1, f"the next step of {len(found)} guides has `{expected}`")
        return found[0]

    def _record(self, text: str) -> None:
        print(text, end="")
        with self._transcript.open("a") as file:
            file.write(text)
