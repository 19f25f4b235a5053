"""The server behind a BMC: its power, its POST and its operating system."""

import time
from collections.abc import Callable
from dataclasses import dataclass
from enum import Enum, auto

from tests.testbed.redfish import System

from .timeline import Activity, Timeline

# New versions and settings show after the first part of POST, so a client that waits only for them leaves too early.
EARLY_POST_SECONDS, LATE_POST_SECONDS = 2, 6
LOADER_SECONDS = 1
SHUTDOWN_SECONDS = 2


class Phase(Enum):
    OFF = auto()
    POST = auto()
    # The firmware has handed over. No BMC must see more than that, so the machine counts as up.
    LOADER = auto()
    RUNNING = auto()
    STOPPING = auto()


@dataclass
class Cost:
    # Starts of the server, also those in the middle of POST.
    restarts: int = 0
    # Without those that an AC cycle causes.
    bmc_restarts: int = 0
    ac_cycles: int = 0
    # Times that an operating system has lost its power or was reset.
    cuts: int = 0


class Host(System):
    """It runs a deployed system from the start."""

    def __init__(self, timeline: Timeline, post: Callable[[], Activity], on_change: Callable[[str], None]) -> None:
        """`post` is the firmware's work at each start. `on_change` is told of each start and stop."""
        super().__init__("UEFI")
        self.lock = timeline.lock
        self._timeline, self._post, self._on_change = timeline, post, on_change
        self._activity: Activity | None = None
        self.phase = Phase.RUNNING
        self.cost = Cost()
        # A hung system ignores requests to shut down.
        self.is_hung = False
        # Whether the last start followed a power-off, unlike a reset.
        self.is_cold = False
        # The latest of each, by `time.monotonic`, or 0.
        self.started_at = self.booted_at = self.cut_at = 0.0
        self.shutdown_requests: list[float] = []

    def is_on(self) -> bool:
        return self.phase is not Phase.OFF

    def is_up(self) -> bool:
        return self.phase in (Phase.LOADER, Phase.RUNNING)

    def power_on(self) -> None:
        if not self.is_on():
            self.cost.restarts += 1
            self.start(is_cold=True)

    def power_off(self) -> None:
        if self.phase not in (Phase.OFF, Phase.POST):
            self.cost.cuts += 1
            self.cut_at = time.monotonic()
        self._stop()

    def force_restart(self) -> None:
        was_off = not self.is_on()
        self.power_off()
        self.cost.restarts += 1
        self.start(is_cold=was_off)

    def shut_down(self, *, restart: bool = False) -> None:
        """Only a running system hears the request."""
        self.shutdown_requests.append(time.monotonic())
        if self.phase is Phase.RUNNING and not self.is_hung:
            self._activity = self._timeline.start(self._shut_down(restart))

    def start(self, *, is_cold: bool) -> None:
        """Counts no restart."""
        self._on_change("started")
        self.is_cold, self.is_hung, self.started_at = is_cold, False, time.monotonic()
        self._activity = self._timeline.start(self._boot())

    def _stop(self) -> None:
        if self.is_on():
            self._on_change("stopped")
        self._timeline.cancel(self._activity)
        self.phase = Phase.OFF

    def _shut_down(self, restart: bool) -> Activity:
        self.phase = Phase.STOPPING
        yield SHUTDOWN_SECONDS
        self._stop()
        if restart:
            self.cost.restarts += 1
            self.start(is_cold=False)

    def _boot(self) -> Activity:
        self.phase = Phase.POST
        yield EARLY_POST_SECONDS
        yield from self._post()
        yield LATE_POST_SECONDS
        self.phase, self.booted_at = Phase.LOADER, time.monotonic()
        yield LOADER_SECONDS
        self.phase = Phase.RUNNING
