"""Assertions and polling."""

import time
from collections.abc import Callable

# Long enough for unoptimised programs on a busy host.
TIMEOUT = 240


class Failure(AssertionError):
    """A check that did not hold, or a command that failed."""


def check(condition: object, problem: str) -> None:
    if not condition:
        raise Failure(problem)


def check_contains(text: str, expected: str, subject: str) -> None:
    check(expected in text, f"{subject} lacks `{expected}`:\n{text[-3000:]}")


def wait_until(condition: Callable[[], object], what: str, seconds: float = TIMEOUT) -> None:
    deadline = time.monotonic() + seconds
    while not condition():
        check(time.monotonic() < deadline, f"timed out after {seconds} s waiting for {what}")
        time.sleep(0.1)
