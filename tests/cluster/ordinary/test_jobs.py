"""Runs each row of the tables once for each of its clients, concurrently on one cluster."""

from concurrent.futures import ThreadPoolExecutor
from functools import cache

import pytest

from . import steps
from .fleet import Fleet
from .jobs import GUARDS, JOBS


def cases(table):
    return [pytest.param(job, client, id=f"{job.name}-{client}") for job in table for client in job.clients.split()]


@pytest.fixture(scope="module")
def start(request, launch, concurrency, has_whole_files):
    """Returns a function that starts a job unless it has started, and returns its future."""
    with launch(Fleet) as fleet:
        pool = ThreadPoolExecutor(concurrency)
        fleet.callback(pool.shutdown, cancel_futures=True)

        @cache
        def submit(job, client):
            return pool.submit(steps.run, fleet, job, client)

        if has_whole_files:
            for item in request.session.items:
                if item.module is request.module:
                    submit(item.callspec.params["job"], item.callspec.params["client"])
        yield submit


@pytest.mark.parametrize(("job", "client"), cases(JOBS))
def test_job(start, job, client):
    start(job, client).result()


@pytest.mark.parametrize(("job", "client"), cases(GUARDS))
def test_guard(start, job, client):
    start(job, client).result()
