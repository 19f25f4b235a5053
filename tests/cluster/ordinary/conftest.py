"""The options of a disturbed run, and its report."""

import os
import random
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from typing import Any

import pytest
from tests.testbed.checks import check

from .cluster import JobCluster
from .rounds import BETWEEN_STEPS, DURING_BOOTS
from .sample import SAMPLE

# The lines of the report. A worker sends its own to the controller.
report: list[str] = []


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--disturbed", action="store_true", help="disturb the cluster between steps and during boots")
    parser.addoption("--seed", type=int, help="the seed of --disturbed (default: random)")
    parser.addoption("--sample", action="store_true", help="run only the jobs in sample.py")


def pytest_configure(config: pytest.Config) -> None:
    options = config.option
    if options.seed is not None and not options.disturbed:
        raise pytest.UsageError("--seed needs --disturbed")
    if hasattr(config, "workerinput"):
        options.seed = config.workerinput["seed"]
        vars(config)["workeroutput"]["disturbances"] = report
    elif options.disturbed and options.seed is None:
        options.seed = random.randrange(1_000_000)


def pytest_configure_node(node: Any) -> None:
    options = node.config.option
    node.workerinput["seed"] = options.seed
    node.workerinput["has_whole_files"] = options.numprocesses == 1 or options.dist == "loadfile"


def pytest_report_header(config: pytest.Config) -> list[str]:
    return [f"disturbed with --seed={config.option.seed}"] if config.option.disturbed else []


@pytest.hookimpl(tryfirst=True)  # type: ignore[untyped-decorator]
def pytest_collection_modifyitems(config: pytest.Config, items: list[Any]) -> None:
    if config.option.sample:
        config.hook.pytest_deselected(items=[item for item in items if item.callspec.id not in SAMPLE])
        items[:] = [item for item in items if item.callspec.id in SAMPLE]
        if missing := SAMPLE - {item.callspec.id for item in items}:
            raise pytest.UsageError(f"these jobs of the sample were not collected: {sorted(missing)}")


def pytest_testnodedown(node: Any) -> None:
    report.extend(getattr(node, "workeroutput", {}).get("disturbances", []))


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter, config: pytest.Config) -> None:
    if config.option.disturbed:
        terminalreporter.section(f"disturbances with --seed={config.option.seed}")
        for line in report:
            terminalreporter.write_line(line)


@pytest.fixture(scope="session")  # type: ignore[untyped-decorator]
def concurrency(pytestconfig: pytest.Config) -> int:
    """Jobs mostly wait: for a boot, a disk or a disturbance."""
    return int(os.environ.get("ORDINARY_CONCURRENCY", 32 if pytestconfig.option.disturbed else 16))


@pytest.fixture(scope="session")  # type: ignore[untyped-decorator]
def has_whole_files(pytestconfig: pytest.Config) -> bool:
    """Otherwise a worker cannot know which tests it will get, and so runs them one by one."""
    return bool(getattr(pytestconfig, "workerinput", {}).get("has_whole_files", True))


@pytest.fixture(scope="session")  # type: ignore[untyped-decorator]
def launch(pytestconfig: pytest.Config) -> Callable[[type[JobCluster]], AbstractContextManager[JobCluster]]:
    """Returns a context manager that runs a cluster of the given type."""

    @contextmanager
    def run(cluster_type: type[JobCluster]) -> Iterator[JobCluster]:
        with cluster_type(pytestconfig.option.seed) as cluster:
            cluster.launch()
            yield cluster
            if rounds := cluster.rounds:
                for kind in rounds.kinds:
                    steps, boots = (rounds.chosen[kind, occasion] for occasion in (BETWEEN_STEPS, DURING_BOOTS))
                    choices = f"chosen {steps} times {BETWEEN_STEPS} and {boots} times {DURING_BOOTS}"
                    report.append(f"{cluster_type.__name__.lower()}: {rounds.done[kind]} x {kind}, {choices}")
                    check(steps and boots or not pytestconfig.option.sample, f"in the sample, `{kind}` is {choices}")
            cluster.check_after_jobs()

    return run
