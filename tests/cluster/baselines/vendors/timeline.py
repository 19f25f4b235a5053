"""Runs what a machine does by itself: boots, writes and restarts."""

import threading
import time
import traceback
from collections.abc import Generator
from contextlib import ExitStack

# Yields the seconds until its next step.
Activity = Generator[float, None, None]

TICK_SECONDS = 0.1


class Timeline:
    """Each step runs under `lock`, which callers must hold too."""

    def __init__(self, owner: ExitStack, faults: list[str]) -> None:
        self.lock = threading.RLock()
        self._faults = faults
        self._due: dict[Activity, float] = {}
        self._closed = threading.Event()
        owner.callback(self._closed.set)
        threading.Thread(target=self._run, daemon=True).start()

    def start(self, activity: Activity) -> Activity:
        """Runs the first step at once."""
        self._due[activity] = 0
        self._step(activity)
        return activity

    def cancel(self, activity: Activity | None) -> None:
        """An activity may cancel itself, and then ends at its next `yield`."""
        if activity:
            self._due.pop(activity, None)

    def _run(self) -> None:
        while not self._closed.wait(TICK_SECONDS):
            with self.lock:
                for activity in list(self._due):
                    if activity in self._due and self._due[activity] <= time.monotonic():
                        self._step(activity)

    def _step(self, activity: Activity) -> None:
        try:
            seconds = next(activity, None)
        except Exception:
            self._faults.append(f"the model has failed: {traceback.format_exc()}")
            seconds = None
        if seconds is None:
            self.cancel(activity)
        elif activity in self._due:
            self._due[activity] = time.monotonic() + seconds
