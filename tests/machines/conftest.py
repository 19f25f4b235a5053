"""The lab of the tests with virtual machines. A folder may override `ramdisk` and `server`."""

from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from tests.testbed import tools
from tests.testbed.vm.lab import Lab
from tests.testbed.vm.ramdisks import COMMON, PACKAGES, Options, Ramdisks, build, building
from tests.testbed.vm.server import Server


def pytest_addoption(parser: pytest.Parser) -> None:
    add = parser.getgroup("virtual machines").addoption
    add("--arm64-agent", type=Path, metavar="PATH", help="bessemer-agent for arm64; adds ramdisk/test_arm64.py")
    add("--kernel-package", default="linux-image-cloud-amd64", metavar="NAME", help="the ramdisk's kernel in deploy/")
    add("--bootc-image", metavar="REFERENCE", help="a real bootc image, as skopeo names it; default: a stand-in")
    add("--bootc-console", default="login:", metavar="TEXT", help="what that image prints once it has booted")
    add("--bootc-padding-mib", default="0", metavar="MIB", help="makes the stand-in this much larger")


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    # No tier builds the agent for arm64.
    return True if collection_path.name == "test_arm64.py" and not config.getoption("arm64_agent") else None


@pytest.fixture
def lab(tmp_path: Path, pytestconfig: pytest.Config) -> Iterator[Lab]:
    """Its disks are large, so its files stay only with --basetemp."""
    with Lab(tmp_path / "lab" if pytestconfig.getoption("basetemp") else None) as opened:
        yield opened


@pytest.fixture(scope="session")
def ramdisks() -> Iterator[Callable[[Options], Path]]:
    """Returns the ramdisk with these options of its builder."""
    with Ramdisks() as cache:

        def get(options: Options) -> Path:
            with building():
                return cache.get(options)

        yield get


@pytest.fixture
def ramdisk(ramdisks: Callable[[Options], Path]) -> Path:
    return ramdisks(COMMON)


@pytest.fixture
def server(lab: Lab, ramdisk: Path | None) -> Server:
    """A server that has not started."""
    return Server(lab, ramdisk)


@pytest.fixture(scope="session")
def images(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A directory with the small system of deploy/os/build, to which tests may add images."""
    tools.packages("syslinux:syslinux", "/usr/lib/syslinux/mbr/mbr.bin:syslinux-common")
    directory = tmp_path_factory.mktemp("images")
    build(Path(__file__).with_name("deploy") / "os/build", PACKAGES, directory)
    return directory
