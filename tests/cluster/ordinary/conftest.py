"""Runs the jobs of each test module in three modes, each on a cluster of its own."""

import random
from collections.abc import Iterator
from contextlib import closing
from typing import Any

import pytest

from tests.testbed.cluster import Cluster

from .rounds import BETWEEN_STEPS, DURING_BOOTS
from .sample import SAMPLES, SEED
from .workload import Workload

MODES = [
    pytest.param("calm", marks=pytest.mark.gate),
    pytest.param("sample", marks=pytest.mark.gate),
    pytest.param("disturbed", marks=pytest.mark.full(shard=17)),
]
report: list[str] = []


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(items: list[Any]) -> None:
    """The mode `sample` has only the jobs of sample.py."""

    def is_left_out(item: Any) -> bool:
        params = _params(item)
        return params.get("disturbance") == "sample" and params["job"] not in SAMPLES.get(item.path.stem, ())

    items[:] = [item for item in items if not is_left_out(item)]


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    if report:
        terminalreporter.section("disturbances")
        terminalreporter.write_line("\n".join(report))


@pytest.fixture(scope="module", params=MODES)
def disturbance(request: pytest.FixtureRequest) -> str:
    return str(request.param)


@pytest.fixture(scope="module")
def selected(request: pytest.FixtureRequest, disturbance: str) -> list[str]:
    """The names of the module's jobs that the run has in this mode. They start together."""
    cases = [_params(item) for item in request.session.items if item.path == request.path]
    return [case["job"] for case in cases if case.get("disturbance") == disturbance]


@pytest.fixture(scope="module")
def workload(request: pytest.FixtureRequest, disturbance: str, selected: list[str]) -> Iterator[Workload]:
    """Its cluster has not started."""
    seed = request.config.option.seed
    if disturbance == "calm":
        seed = None
    elif seed is None:
        seed = SEED if disturbance == "sample" else random.randrange(1_000_000)
    with Cluster() if seed is None else Cluster(members=3, conductors=2) as cluster:
        with closing(Workload(cluster, seed)) as workload:
            yield workload
        workload.check_after_jobs()
    if rounds := workload.rounds:
        is_whole_sample = seed == SEED and set(selected) == SAMPLES.get(request.path.stem)
        for kind in rounds.kinds:
            steps, boots = (rounds.chosen[kind, occasion] for occasion in (BETWEEN_STEPS, DURING_BOOTS))
            choices = f"chosen {steps} times {BETWEEN_STEPS} and {boots} times {DURING_BOOTS}"
            report.append(f"{request.path.stem} --seed={seed}: {rounds.done[kind]} x {kind}, {choices}")
            assert steps and boots or not is_whole_sample, f"in the sample, `{kind}` is {choices}"


def _params(item: Any) -> dict[str, Any]:
    return dict(item.callspec.params) if hasattr(item, "callspec") else {}
