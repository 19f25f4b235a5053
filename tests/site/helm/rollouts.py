"""Checks of what clients see while pods are replaced."""

import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from datetime import datetime

from tests.testbed.checks import check

from .control_plane import DNS_CACHE_SECONDS, ready_since
from .release import Release

PAUSE_SECONDS = 2


@contextmanager
def repeating(request: Callable[[], object]) -> Iterator[None]:
    """Repeats `request` while the block runs, and fails if it fails even once."""
    is_done = threading.Event()

    def repeat() -> int:
        count = 0
        while not is_done.wait(PAUSE_SECONDS):
            request()
            count += 1
        return count

    request()
    with ThreadPoolExecutor() as executor:
        result = executor.submit(repeat)
        try:
            yield
        finally:
            is_done.set()
    check(result.result() >= 10, f"only {result.result()} requests were made")


def check_rollout_waited(site: Release, earlier: str, later: str) -> None:
    """The pod `later` must have been replaced only after DNS had the new address of `earlier`."""
    ready = ready_since(site.pod(earlier))
    assert ready, f"{earlier} is not ready"
    replaced = site.pod(later)["metadata"]["creationTimestamp"]
    seconds = (datetime.fromisoformat(replaced) - datetime.fromisoformat(ready)).total_seconds()
    check(seconds > DNS_CACHE_SECONDS, f"{later} was replaced {seconds} s after {earlier} was ready")
