"""Grows the fleet, and runs the rows at each size."""

import sys
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace
from itertools import pairwise
from pathlib import Path

from tests.testbed.cluster import Cluster

from . import ironic, rollout
from .fleet import Fleet
from .host import Host
from .measure import measure
from .report import milliseconds
from .results import Results
from .row import Context, Row, Scope
from .targets import EVENTS, LARGE
from .values import values

PAGE_MAX = 100


def progress(text: str) -> None:
    print(text, file=sys.stderr)


@contextmanager
def attempt(name: str, host: Host, results: Results) -> Iterator[None]:
    """Records a failure, so that one row does not cost the results of a long run. The end of a server does."""
    try:
        yield
    except Exception as error:
        progress(f"  {name} has FAILED: {type(error).__name__}: {error}")
        results.failed.append(name)
        host.cluster.check_servers()


def run_rows(rows: Sequence[Row], admin: Context, results: Results) -> None:
    fleet, size = admin.fleet, len(admin.fleet.machines)
    login = admin.host.tenant(admin.values["tenant"])
    tenant = replace(admin, login=login, rest=login.rest)
    for previous, row in pairwise([rows[0], *rows]):
        with attempt(f"{row.name} at {size} nodes", admin.host, results):
            if row.feature.reads_history:
                fleet.pad_history(EVENTS * min(size, LARGE) // LARGE)
            # Only a row about the fleet leaves much to publish.
            if row.feature.reads_history or previous.feature.scope == Scope.FLEET:
                fleet.settle()
            timing = measure(row, tenant if row.feature.as_tenant else admin)
            results.timings.setdefault(row, {})[size] = timing
            progress(f"  {row.name}: {milliseconds(timing.seconds)}")


def run(rows: Sequence[Row], results: Results, ironic_python: Path | None) -> None:
    # Each page is full at every size, and so has the same number of items.
    page = min(PAGE_MAX, results.sizes[0] // 4)
    with Cluster() as cluster:
        host = Host(cluster)
        fleet = Fleet(host, results.is_light)
        for size in results.sizes:
            start = time.monotonic()
            fleet.grow(size)
            context = Context(fleet, host.admin, host.admin.rest, values(fleet, page))
            rollout.restart(context)
            fleet.settle()
            progress(f"{size:,} nodes, {fleet.status().revision:,} events: set up in {time.monotonic() - start:.0f} s")
            run_rows(rows, context, results)
        if ironic_python:
            progress("Ironic")
            with ironic.started(ironic_python, context) as peer:
                for row in filter(lambda it: it.is_compared, rows):
                    with attempt(f"{row.name} beside Ironic", host, results):
                        results.pairs[row] = ironic.compare(row, context, peer)
