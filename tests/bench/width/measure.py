"""Times one row."""

import statistics
import time
from collections.abc import Iterator
from dataclasses import dataclass, replace
from itertools import count

from .drill import restored_copy
from .row import Context, Row, Scope
from .writer import Span, writing

RUNS_MIN = {Scope.NODE: 5, Scope.PAGE: 5, Scope.FLEET: 3}
RUNS_MAX = 200
# A row is repeated for at least the first time. After the second, no further run starts.
SECONDS_MIN, SECONDS_MAX = 0.5, 20

_numbers = count(1)


@dataclass(frozen=True)
class Timing:
    # The median.
    seconds: float
    # The longest write that overlapped a call, if any did.
    write_seconds: float | None
    # The length of the history.
    events: int


def run_once(row: Row, context: Context) -> Span:
    # The final letter keeps one value from being a prefix of another.
    context.values["run"] = f"run{next(_numbers)}x"
    for step in row.feature.before:
        step(context)
    request = row.call.prepare(context)
    start = time.monotonic()
    answer = request()
    end = time.monotonic()
    try:
        row.call.expected.verify(context, answer)
    finally:
        for step in row.feature.after:
            step(context)
    return start, end


def repetitions(row: Row) -> Iterator[int]:
    start = time.monotonic()
    for done in range(RUNS_MAX):
        spent = time.monotonic() - start
        if spent > SECONDS_MAX or (spent > SECONDS_MIN and done >= RUNS_MIN[row.feature.scope]):
            return
        yield done


def median(spans: list[Span]) -> float:
    return statistics.median(end - start for start, end in spans)


def measure(row: Row, context: Context) -> Timing:
    events = context.fleet.status().revision
    calls: list[Span] = []
    writes: list[Span] = []
    if row.feature.on_copy:
        for _ in repetitions(row):
            with restored_copy(context.host) as login, writing(login) as written:
                calls.append(run_once(row, replace(context, login=login, rest=login.rest)))
            writes += written
    else:
        with writing(context.host.admin) as writes:
            calls = [run_once(row, context) for _ in repetitions(row)]
    waits = [end - start for start, end in writes if any(start < it[1] and it[0] < end for it in calls)]
    return Timing(median(calls), max(waits, default=None), events)
