"""Runs the jobs of a shared site."""

from concurrent.futures import wait
from functools import partial

import pytest

from .sample import SAMPLES
from .shared_site.facility import Facility
from .shared_site.jobs import JOBS

CASES = {job.name: job for job in sorted(JOBS, key=lambda job: job.automatic_lessee)}
assert SAMPLES["test_shared_site"] <= CASES.keys()


@pytest.fixture(scope="module")
def start(workload, selected):
    """Returns a function that starts a job unless it has started, and returns its future."""
    facility, futures = Facility(workload), {}

    def submit(job):
        if job not in futures:
            # The setting applies to the whole site, so only jobs that agree on it run together.
            wait(futures.values())
            facility.set_automatic_lessee(CASES[job].automatic_lessee)
            for name in selected:
                if CASES[name].automatic_lessee == CASES[job].automatic_lessee:
                    futures[name] = workload.submit(name, partial(CASES[name].run, facility))
        return futures[job]

    return submit


@pytest.mark.parametrize("job", CASES)
def test_job(start, job):
    start(job).result()
