"""Runs each row of the tables once for each of its clients."""

from functools import partial

import pytest

from . import steps
from .images import Images
from .jobs import GUARDS, JOBS
from .sample import SAMPLES

CASES = {f"{job.name}-{client}": (job, client) for job in JOBS + GUARDS for client in job.clients.split()}
assert SAMPLES["test_fleet"] <= CASES.keys()


@pytest.fixture(scope="module")
def futures(workload, selected):
    images = Images(workload.cluster)
    workload.start()
    return {name: workload.submit(name, partial(steps.run, workload, images, *CASES[name])) for name in selected}


@pytest.mark.parametrize("job", CASES)
def test_job(futures, job):
    futures[job].result()
