"""Lets concurrent jobs share their disturbances.

At each disturbance point, a job chooses a kind and waits. Once all jobs wait, a round carries out
each chosen kind once, and they continue. A job's choices depend only on the seed and its name, but
it also undergoes those of the other jobs in its rounds.
"""

import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from random import Random

from tests.testbed.checks import Failure, check

# A round starts without a job that has not reached a point for this long.
STRAGGLER_SECONDS = 90

BETWEEN_STEPS, DURING_BOOTS = "between steps", "during boots"


class Points:
    """The disturbance points of one job. In an undisturbed run, they do nothing."""

    is_disturbed = False

    def after(self, step: str) -> None:
        """Returns after a disturbance."""

    def during_boot(self, system: str) -> None:
        """Returns after a disturbance. The caller holds the boot until then."""


class DisturbedPoints(Points):
    is_disturbed = True

    def __init__(self, rounds: "Rounds", seed: str) -> None:
        self.log: list[str] = []
        self.running_since = time.monotonic()
        self._rounds = rounds
        # Steps and boots run in different threads, so each has its own sequence.
        self._choices = {occasion: Random(f"{seed} {occasion}") for occasion in (BETWEEN_STEPS, DURING_BOOTS)}

    def after(self, step: str) -> None:
        self._wait(BETWEEN_STEPS, f"after `{step}`")

    def during_boot(self, system: str) -> None:
        self._wait(DURING_BOOTS, f"during the boot of {system}")

    def _wait(self, occasion: str, place: str) -> None:
        self._rounds.wait(Request(self, self._choices[occasion].choice(self._rounds.kinds), occasion, place))


@dataclass
class Request:
    job: DisturbedPoints
    kind: str
    occasion: str
    place: str
    is_done: bool = False


class Rounds:
    """`actions` has a function for each kind, which returns a description of what it did."""

    def __init__(self, seed: int, actions: Mapping[str, Callable[[], str]]) -> None:
        self.kinds = list(actions)
        # How often each kind was carried out, and how often jobs chose it on each occasion.
        self.done: Counter[str] = Counter()
        self.chosen: Counter[tuple[str, str]] = Counter()
        self._seed, self._actions, self._order = seed, actions, Random(seed)
        self._changed = threading.Condition()
        self._jobs: set[DisturbedPoints] = set()
        self._requests: list[Request] = []
        self._is_closed = False
        self._error: Exception | None = None
        self._thread = threading.Thread(target=self._run, daemon=True)
        self._thread.start()

    def close(self) -> None:
        with self._changed:
            self._is_closed = True
            self._changed.notify_all()
        self._thread.join()

    def check(self) -> None:
        check(not self._error, f"a disturbance has failed: {self._error!r}")

    @contextmanager
    def job(self, name: str) -> Iterator[Points]:
        """Adds the job's disturbances to its exception."""
        self.check()
        job = DisturbedPoints(self, f"{self._seed} {name}")
        with self._changed:
            self._jobs.add(job)
        try:
            yield job
        except Exception as error:
            error.add_note("\n  ".join([f"disturbances of {name} with --seed={self._seed}:", *job.log]))
            raise
        finally:
            with self._changed:
                self._jobs.remove(job)
                self._changed.notify_all()

    def wait(self, request: Request) -> None:
        with self._changed:
            self._requests.append(request)
            self._changed.notify_all()
            self._changed.wait_for(lambda: request.is_done or self._error or self._is_closed)
        self.check()
        if not request.is_done:
            raise Failure("the run has ended")

    def _run(self) -> None:
        try:
            while requests := self._gather():
                self._carry_out(requests)
        except Exception as error:
            with self._changed:
                self._error = error
                self._changed.notify_all()

    def _gather(self) -> list[Request]:
        """Returns the requests of the next round, or none after `close`."""
        with self._changed:
            while not self._is_closed:
                running = self._jobs - {request.job for request in self._requests}
                patience = max((job.running_since + STRAGGLER_SECONDS - time.monotonic() for job in running), default=0)
                if self._requests and patience <= 0:
                    requests, self._requests = self._requests, []
                    return requests
                self._changed.wait(patience if self._requests else None)
            return []

    def _carry_out(self, requests: list[Request]) -> None:
        with self._changed:
            jobs = self._jobs | {request.job for request in requests}
        for job in jobs:
            places = [f"{request.place}, chose `{request.kind}`" for request in requests if request.job is job]
            job.log.append(f"{time.strftime('%T', time.gmtime())} {' and '.join(places) or 'within a step'}:")
        chosen = {request.kind for request in requests}
        for kind in self._order.sample(self.kinds, len(self.kinds)):
            if kind in chosen:
                description = self._actions[kind]()
                self.done[kind] += 1
                for job in jobs:
                    job.log[-1] += f" {description};"
        with self._changed:
            for request in requests:
                self.chosen[request.kind, request.occasion] += 1
                request.is_done, request.job.running_since = True, time.monotonic()
            self._changed.notify_all()
