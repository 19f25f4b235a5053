"""Runs a CLI command in the background, with or without a terminal."""

import os
import select
import subprocess
import time
from contextlib import suppress

from tests.testbed.checks import TIMEOUT, check
from tests.testbed.processes import die_with_parent, kill

from .session import Reply, Session

QUESTION = b"[y/N]"


class Command:
    def __init__(self, session: Session, words: list[str], has_terminal: bool) -> None:
        self._session, self._output = session, b""
        cluster = session.cluster
        self._request = f"bessemer {' '.join(words)}"
        self._own, other = os.openpty() if has_terminal else os.pipe()
        cluster.callback(os.close, self._own)
        self._process = subprocess.Popen(
            [cluster.programs / "bessemer", *words],
            cwd=cluster.dir,
            env=cluster.env | cluster.client_env,
            stdin=other if has_terminal else subprocess.DEVNULL,
            stdout=other,
            stderr=other,
            preexec_fn=die_with_parent,
        )
        os.close(other)
        cluster.callback(kill, self._process)

    def await_question(self) -> bool:
        """Returns False if the command has ended without a question."""
        while QUESTION not in self._output:
            if not self._read(TIMEOUT):
                return False
        self._session.trace(f"  {self._request} asks")
        return True

    def answer(self, text: str) -> None:
        os.write(self._own, f"{text}\n".encode())

    def has_ended(self, seconds: float) -> bool:
        """Waits for the end of the output, but not for longer than `seconds`."""
        deadline = time.monotonic() + seconds
        while select.select([self._own], [], [], max(0, deadline - time.monotonic()))[0]:
            if not self._read(0):
                return True
        return False

    def reply(self) -> Reply:
        check(self.has_ended(TIMEOUT), f"{self._request} does not end: {self._output!r}")
        status, text = self._process.wait(), " ".join(self._output.decode().split())
        check(status in (0, 1, 2) and "Usage:" not in text, f"{self._request} exited with {status}: {text}")
        self._session.trace(f"  {self._request} -> {status}: {text[:200]} ... {text[200:][-400:]}")
        return Reply(status == 0, text)

    def _read(self, seconds: float) -> bool:
        """Returns False at the end of the output."""
        check(bool(select.select([self._own], [], [], seconds)[0]), f"{self._request} is silent: {self._output!r}")
        data = b""
        # A terminal reports the end of its process as an error.
        with suppress(OSError):
            data = os.read(self._own, 1 << 16)
        self._output += data
        return bool(data)
