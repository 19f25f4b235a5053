"""Runs the jobs of a GPU cloud."""

from functools import partial

import pytest

from tests.testbed import tools

from .gpu_cloud.jobs import JOBS
from .gpu_cloud.scene import run_job
from .shared_site.facility import Facility

CASES = {job.__name__.replace("_", "-"): job for job in JOBS}


@pytest.fixture(scope="module")
def futures(workload, selected):
    tools.packages("isoinfo:genisoimage")
    if workload.seed is not None:
        # One command boots up to four servers, and each boot may wait for its own round of disturbances.
        workload.cluster.cli_seconds *= 4
    facility = Facility(workload)
    return {name: workload.submit(name, partial(run_job, CASES[name], facility)) for name in selected}


@pytest.mark.parametrize("job", CASES)
def test_job(futures, job):
    futures[job].result()
