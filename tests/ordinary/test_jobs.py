"""Runs each row of the tables once for each of its clients, concurrently on one cluster."""

import os
from concurrent.futures import ThreadPoolExecutor
from functools import cache

import pytest

from . import steps
from .fleet import Fleet
from .jobs import GUARDS, JOBS

# Jobs mostly wait, for a boot or for a disk.
CONCURRENCY = int(os.environ.get("ORDINARY_CONCURRENCY", 16))


def cases(table):
    return [pytest.param(job, client, id=f"{job.name}-{client}") for job in table for client in job.clients.split()]


@pytest.fixture(scope="module")
def start(request):
    """Returns a function that starts a job unless it has started, and returns its future."""
    with Fleet() as fleet:
        fleet.launch()
        pool = ThreadPoolExecutor(CONCURRENCY)
        fleet.callback(pool.shutdown, cancel_futures=True)

        @cache
        def submit(job, client):
            return pool.submit(steps.run, fleet, job, client)

        # One of several workers cannot know which tests it will get, and so runs them one by one.
        if os.environ.get("PYTEST_XDIST_WORKER_COUNT", "1") == "1":
            for item in request.session.items:
                if item.module is request.module:
                    submit(item.callspec.params["job"], item.callspec.params["client"])
        yield submit
        fleet.check_servers()


@pytest.mark.parametrize(("job", "client"), cases(JOBS))
def test_job(start, job, client):
    start(job, client).result()


@pytest.mark.parametrize(("job", "client"), cases(GUARDS))
def test_guard(start, job, client):
    start(job, client).result()
