"""The retry policy: each member in turn, with exponential backoff between rounds."""

import logging
import math
import random
import time

from grpc import StatusCode

from ..errors import TimedOut, Unreachable
from .members import Members
from .status import Failure
from .transport import Endpoint, Headers

# Longer than an election, so that a member that waits for one can still respond.
ATTEMPT_SECONDS = 5.0
SLOW_ATTEMPT_SECONDS = 150.0
PAUSE_MIN_SECONDS = 0.025
PAUSE_MAX_SECONDS = 1.0
# Previews and probes report a failed service within this time.
BRIEF_SECONDS = 9.0
_BRIEF_PREFIXES = ("Preview", "Probe", "Plan", "Compare")
_READ_PREFIXES = ("Get", "List", "Validate", *_BRIEF_PREFIXES)

_log = logging.getLogger("bessemer")


class Attempts:
    """The attempts of one call, or of one reconnection of a stream."""

    def __init__(self, members: Members, path: str, timeout: float | None, deadline: float) -> None:
        self._members = members
        self._name = path.rpartition("/")[2]
        self._started = time.monotonic()
        self._deadline = deadline if timeout is None else min(deadline, self._started + timeout)
        self._retry_until = self._started + members.limit_seconds if timeout is None else math.inf
        self._failures = 0
        self._last_error = "none"
        self._attempted = self._started
        # The latest error that a member has sent itself.
        self._answer: Failure | None = None

    def timeout(self, is_slow: bool) -> float:
        """Returns the seconds that the next attempt may take, or raises `TimedOut`."""
        self._attempted = time.monotonic()
        remaining = self._deadline - self._attempted
        if remaining <= 0:
            raise TimedOut(self._summary())
        return min(remaining, SLOW_ATTEMPT_SECONDS if is_slow else ATTEMPT_SECONDS)

    def headers(self) -> Headers:
        """A retry states its age, so the server rejects it if the first outcome has expired."""
        milliseconds = math.ceil((time.monotonic() - self._started) * 1000)
        return (("x-bessemer-repeat-after-milliseconds", str(milliseconds)),) if self._failures else ()

    async def failed(self, endpoint: Endpoint, failure: Failure) -> None:
        """Returns when the next attempt is due, or raises the call's error."""
        self._members.check_open()
        if not failure.is_transient:
            raise failure.refusal() from failure.cause
        _log.debug("%s failed at %s: %s", self._name, endpoint.url, failure.message)
        self._members.leave(endpoint)
        self._failures += 1
        if failure.info.reason:
            self._answer = failure
        self._last_error = (self._answer or failure).message
        if failure.code is StatusCode.DEADLINE_EXCEEDED and not self._name.startswith(_READ_PREFIXES):
            # That attempt may have taken effect.
            self._answer = None
        now = time.monotonic()
        pause = max(self._backoff(), failure.retry_seconds or 0)
        if failure.retry_seconds is not None and now + pause >= min(self._retry_until, self._deadline):
            raise failure.refusal() from failure.cause
        if self._answer and self._answer.is_of_upstream and self._is_last(now, pause):
            raise self._answer.refusal(self._deadline < math.inf) from self._answer.cause
        if self._retry_until <= now < self._deadline:
            raise Unreachable(self._summary()) from failure.cause
        await self._members.transport.sleep(max(0, min(pause, self._deadline - now)))

    def _is_last(self, now: float, pause: float) -> bool:
        next_end = now + pause + (now - self._attempted)
        is_brief = self._name.startswith(_BRIEF_PREFIXES)
        end = min(self._deadline, self._started + BRIEF_SECONDS) if is_brief else self._deadline
        # An attempt that is cut short would lose the answer.
        return self._retry_until <= now or next_end + PAUSE_MIN_SECONDS >= end

    def _backoff(self) -> float:
        rounds, rest = divmod(self._failures, len(self._members.endpoints))
        if rest:
            return 0
        longest = min(PAUSE_MIN_SECONDS * 2 ** min(rounds - 1, 16), PAUSE_MAX_SECONDS)
        return random.uniform(longest / 2, longest)

    def _summary(self) -> str:
        urls = ", ".join(endpoint.url for endpoint in self._members.endpoints)
        seconds = time.monotonic() - self._started
        return f"no response to {self._name} within {seconds:.1f} s from {urls}; last error: {self._last_error}"
