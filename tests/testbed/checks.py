"""Assertions and polling."""

import time
import traceback
from collections.abc import Callable, Sequence
from typing import TypeVar

T = TypeVar("T")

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


def run_checks(checks: Sequence[Callable[[T], None]], fixture: T) -> None:
    """Runs every check even if one fails, then fails if any did."""
    failed = []
    for each in checks:
        try:
            each(fixture)
        except Exception:
            traceback.print_exc()
            failed.append(each.__name__)
        print(f"{each.__name__}: {'FAILED' if each.__name__ in failed else 'ok'}", flush=True)
    check(not failed, f"failed: {', '.join(failed)}")
