from pathlib import Path

import pytest


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--old-commit", metavar="COMMIT", help="upgrade from this commit; default: the last release")
    parser.addoption("--old-bin", type=Path, metavar="DIR", help="upgrade from these programs, and build no commit")
