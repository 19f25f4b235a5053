"""The error type and the polling helper that all modules share."""

import time
from collections.abc import Callable


class Failure(Exception):
    """A failed step or check. The message is printed in the report."""


def wait_until(what: str, condition: Callable[[], bool], timeout: float = 60) -> None:
    """Polls `condition` until it holds. Exceptions from it are not caught."""
    deadline = time.monotonic() + timeout
    while not condition():
        if time.monotonic() > deadline:
            raise Failure(f"timed out after {timeout:.0f} s waiting for {what}")
        time.sleep(0.2)
