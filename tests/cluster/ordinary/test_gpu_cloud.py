"""Runs the jobs of a GPU cloud, concurrently on one cluster."""

from concurrent.futures import ThreadPoolExecutor
from functools import cache

import pytest

from .gpu_cloud.jobs import JOBS
from .gpu_cloud.scene import Cloud


@pytest.fixture(scope="module")
def start(request, launch, concurrency, has_whole_files):
    """Returns a function that starts a job unless it has started, and returns its future."""
    with launch(Cloud) as cloud:
        pool = ThreadPoolExecutor(concurrency)
        cloud.callback(pool.shutdown, cancel_futures=True)
        submit = cache(lambda job: pool.submit(cloud.run_job, job))
        if has_whole_files:
            for item in request.session.items:
                if item.module is request.module:
                    submit(item.callspec.params["job"])
        yield submit


@pytest.mark.parametrize("job", JOBS, ids=lambda job: job.__name__.replace("_", "-"))
def test_job(start, job):
    start(job).result()
