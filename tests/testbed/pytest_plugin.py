"""The rules of a run: no network but loopback, a tier for each test, and no skipped test."""

import shlex
import sys
from collections.abc import Iterator, Sequence
from typing import Any

import pytest

from . import namespace
from .cluster import Cluster
from .processes import open_logs


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    """A cluster that is configured as by `bessemer init`, and whose services have not started."""
    with Cluster() as opened:
        yield opened


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--seed", type=int, help="the seed of randomised tests; default: each test's own choice")
    parser.addoption("--minutes", type=float, help="the duration of tests that run for a given time")


def pytest_xdist_setupnodes(specs: Sequence[Any]) -> None:
    # A running worker has threads, and so could not enter the user namespace that non-root needs.
    for spec in specs:
        spec.python = shlex.join([sys.executable, "-P", namespace.__file__, sys.executable])


def pytest_configure(config: pytest.Config) -> None:
    if hasattr(config, "workerinput"):
        return
    # This process receives the reports of all workers, or else runs the tests itself.
    config.pluginmanager.register(ForbidSkips())
    if not config.getoption("numprocesses"):
        namespace.enter()


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(items: Sequence[pytest.Item]) -> None:
    for item in items:
        tiers = [mark for mark in item.iter_markers() if mark.name in ("gate", "full")]
        if len(tiers) != 1 or (tiers[0].name == "full" and "shard" not in tiers[0].kwargs):
            raise pytest.UsageError(f"{item.nodeid} needs exactly one of the markers `gate` and `full(shard=N)`")


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport() -> Any:
    # A fixture does not see the exception of its test, so it could not print the logs itself.
    report = yield
    if report.failed and report.when == "call":
        report.sections.extend((f"end of {name}", text) for name, text in open_logs())
    return report


class ForbidSkips:
    """Covers skipped modules, tests and subtests. pytest's summary counts expected failures."""

    def __init__(self) -> None:
        self.skipped: set[str] = set()

    def pytest_runtest_logreport(self, report: pytest.TestReport | pytest.CollectReport) -> None:
        if report.skipped and not getattr(report, "wasxfail", ""):
            self.skipped.add(report.nodeid)

    pytest_collectreport = pytest_runtest_logreport

    def pytest_sessionfinish(self, session: pytest.Session) -> None:
        if self.skipped and session.exitstatus == pytest.ExitCode.OK:
            session.exitstatus = pytest.ExitCode.TESTS_FAILED

    def pytest_terminal_summary(self, terminalreporter: pytest.TerminalReporter) -> None:
        for name in sorted(self.skipped):
            terminalreporter.write_line(f"FAILED {name} - a skipped test fails the run", red=True)
