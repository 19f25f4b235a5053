"""Gives each pytest worker a network namespace, and fails a run that skips a test."""

import shlex
import sys
from collections.abc import Sequence
from typing import Any

import pytest

from . import namespace


def pytest_xdist_setupnodes(specs: Sequence[Any]) -> None:
    # A running worker has threads, and so could not enter the user namespace that non-root needs.
    for spec in specs:
        spec.python = shlex.join([sys.executable, "-P", namespace.__file__, sys.executable])


def pytest_configure(config: pytest.Config) -> None:
    # The controller receives the reports of all workers.
    if not hasattr(config, "workerinput"):
        config.pluginmanager.register(ForbidSkips())


class ForbidSkips:
    """Covers skipped modules, tests and subtests, and expected failures."""

    def __init__(self) -> None:
        self.skipped: set[str] = set()

    def pytest_runtest_logreport(self, report: pytest.TestReport | pytest.CollectReport) -> None:
        if report.skipped:
            self.skipped.add(report.nodeid)

    pytest_collectreport = pytest_runtest_logreport

    def pytest_sessionfinish(self, session: pytest.Session) -> None:
        if self.skipped and session.exitstatus == pytest.ExitCode.OK:
            session.exitstatus = pytest.ExitCode.TESTS_FAILED

    def pytest_terminal_summary(self, terminalreporter: pytest.TerminalReporter) -> None:
        for name in sorted(self.skipped):
            terminalreporter.write_line(f"FAILED {name} - a skipped test fails the run", red=True)
