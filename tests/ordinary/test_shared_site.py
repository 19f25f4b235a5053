"""Runs the jobs of a shared site, concurrently on one cluster."""

import os
from concurrent.futures import ThreadPoolExecutor, wait

import pytest

from .shared_site.jobs import JOBS
from .shared_site.site import Site

CONCURRENCY = int(os.environ.get("ORDINARY_CONCURRENCY", 16))


@pytest.fixture(scope="module")
def start(request):
    """Returns a function that starts a job unless it has started, and returns its future."""
    # One of several workers cannot know which tests it will get, and so runs them one by one.
    items = request.session.items if os.environ.get("PYTEST_XDIST_WORKER_COUNT", "1") == "1" else []
    selected = [item.callspec.params["job"] for item in items if item.module is request.module]
    futures = {}
    with Site() as site:
        site.launch()
        pool = ThreadPoolExecutor(CONCURRENCY)
        site.callback(pool.shutdown, cancel_futures=True)

        def submit(job):
            if job not in futures:
                # The setting applies to the whole site, so only jobs that agree on it run together.
                wait(futures.values())
                site.set_automatic_lessee(job.automatic_lessee)
                for each in selected or [job]:
                    if each.automatic_lessee == job.automatic_lessee:
                        futures[each] = pool.submit(each.run, site)
            return futures[job]

        yield submit
        site.check_servers()


@pytest.mark.parametrize("job", sorted(JOBS, key=lambda job: job.automatic_lessee), ids=lambda job: job.name)
def test_job(start, job):
    start(job).result()
