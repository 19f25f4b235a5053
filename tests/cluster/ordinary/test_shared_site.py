"""Runs the jobs of a shared site, concurrently on one cluster."""

from concurrent.futures import ThreadPoolExecutor, wait

import pytest

from .shared_site.jobs import JOBS
from .shared_site.site import Site


@pytest.fixture(scope="module")
def start(request, launch, concurrency, has_whole_files):
    """Returns a function that starts a job unless it has started, and returns its future."""
    items = request.session.items if has_whole_files else []
    selected = [item.callspec.params["job"] for item in items if item.module is request.module]
    futures = {}
    with launch(Site) as site:
        pool = ThreadPoolExecutor(concurrency)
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


@pytest.mark.parametrize("job", sorted(JOBS, key=lambda job: job.automatic_lessee), ids=lambda job: job.name)
def test_job(start, job):
    start(job).result()
