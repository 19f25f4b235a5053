from pathlib import Path

import pytest


def pytest_addoption(parser: pytest.Parser) -> None:
    add = parser.getgroup("first hour").addoption
    add("--debian-package", type=Path, metavar="FILE", help="default: a package of the programs in BESSEMER_BIN")
    add("--package-ramdisk", type=Path, metavar="DIRECTORY", help="the ramdisk of that default; default: a new one")
