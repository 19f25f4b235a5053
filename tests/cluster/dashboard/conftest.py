"""Each module has a fixture `dashboard`, which starts a cluster and returns the URL of its dashboard."""

from collections.abc import Iterator
from pathlib import Path

import pytest
from playwright.sync_api import sync_playwright

from tests.testbed import tools

from .browser import Browser


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--screenshots", type=Path, metavar="DIR", help="where test_screenshots writes the manual's")
    parser.addoption("--dashboard-nodes", type=int, default=10_000, help="the nodes of the dashboard's test_speed")


@pytest.fixture
def browser(dashboard: str) -> Iterator[Browser]:
    """It ends before the cluster, which kills all children of this process."""
    tools.packages("chromium:chromium", "/usr/share/fonts/opentype/inter:fonts-inter")
    with sync_playwright() as playwright:
        yield Browser(playwright, dashboard)
