import pytest


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--compose-no-build", action="store_true", help="use the image bessemer:dev as it is")
    parser.addoption("--compose-keep", action="store_true", help="leave the containers running")
