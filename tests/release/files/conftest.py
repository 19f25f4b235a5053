import pytest


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--release-ramdisk", metavar="DIR", help="scripts/release packages this ramdisk, and builds none")
