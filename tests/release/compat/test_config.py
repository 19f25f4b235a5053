"""The services accept every released configuration key, and report its value unchanged."""

import tomllib

import pytest

from tests.testbed.cluster import BIN, REPOSITORY

from .checks import assert_compatible, for_releases
from .harness.releases import NEWEST, RELEASES, read_json
from .interfaces import config, variables

pytestmark = [pytest.mark.gate, pytest.mark.parallel]


@pytest.fixture
def cluster(cluster, frozen):
    cluster.unpack(frozen / "access.tar.zst")
    return cluster


@for_releases(*RELEASES)
def test_check_config_reports_frozen_values(cluster, frozen, subtests):
    files = sorted((frozen / "config").iterdir())
    assert {config.service_of(file) for file in files} == {"api", "conductor", "image-cache"}
    for file in files:
        with subtests.test(file.name):
            assert_compatible(config.regressions(cluster, config.service_of(file), file.read_text()))


@for_releases(*RELEASES)
def test_environment_overrides_file(cluster, frozen):
    for service in ("api", "conductor", "image-cache"):
        file, env = frozen / f"config/{service}.full.toml", {"BESSEMER__TELEMETRY__FILTER": "error"}
        result = cluster.run(f"bessemer-{service}", "--config", file, "--check-config", env=env)
        assert result.returncode == 0, result.stderr
        assert tomllib.loads(result.stdout)["telemetry"]["filter"] == "error"


@for_releases(*RELEASES)
def test_detects_planted_changes(cluster):
    """Each line is one that a release might have accepted and reported."""
    assert config.regressions(cluster, "image-cache", "copies = 3") == []
    for line in ("removed = 3", "http.removed = 3", "copies = '3'", "copies = -3", "peers = 'one'"):
        assert config.regressions(cluster, "image-cache", line), line
    # Accepted, but reported in another spelling.
    (problem,) = config.regressions(cluster, "image-cache", "grpc_listen = '[0:0:0:0:0:0:0:1]:27902'")
    assert "grpc_listen was" in problem


@pytest.fixture
def listing(frozen):
    return read_json(frozen / "variables.json")


@pytest.fixture
def init():
    return (REPOSITORY / variables.RAMDISK_INIT).read_text()


@for_releases(NEWEST)
def test_programs_name_frozen_variables(listing):
    assert_compatible(variables.missing_variables(listing["environment"], BIN))


@for_releases(NEWEST)
def test_ramdisk_reads_frozen_kernel_arguments(listing, init):
    assert set(listing["kernel"]) <= set(variables.kernel_arguments(init))


@for_releases(NEWEST)
def test_detects_planted_removals(listing, init):
    assert variables.missing_variables({"bessemer-agent": ["BESSEMER_REMOVED"]}, BIN)
    argument = listing["kernel"][0]
    assert argument not in variables.kernel_arguments(init.replace(argument, "bessemer.renamed"))
