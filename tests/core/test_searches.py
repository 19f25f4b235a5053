"""The simulation and the searches at their full bounds. The Rust tests of their crate run smaller ones."""

import subprocess

import pytest

from tests.testbed.cluster import REPOSITORY, TARGET
from tests.testbed.namespace import online

pytestmark = [pytest.mark.full(shard=3), pytest.mark.timeout(3600)]

ITEMS = "request note volume vif allocation error vlan"
RUNS = {
    "simulation": "",
    "simulation-copies": "--copies --seeds 50",
    "search": "search",
    "search-tenants": "search --tenants",
    "search-copies": "search --copies --seeds 150",
    "disks": "disks",
    "tenures-one-value": f"tenures --values 1 {ITEMS} medium",
    "tenures-two-values": f"tenures --changes 4 {ITEMS}",
    "tenures-errors": "tenures --changes 6 error",
    "tenures-media": "tenures --changes 2 medium",
    "tenures-one-system": "tenures --changes 3 --values 1 system",
    "tenures-two-systems": "tenures --changes 1 system",
}


@pytest.fixture(scope="module")
def program():
    with online():
        build = ["cargo", "build", "--release", "--locked", "--package=bessemer-simulation"]
        subprocess.run(build, cwd=REPOSITORY, check=True)
    return TARGET / "release" / "bessemer-simulation"


@pytest.mark.parametrize("name", RUNS)
def test_no_law_is_broken(name, program):
    result = subprocess.run([program, *RUNS[name].split()], capture_output=True, text=True, check=False)
    print(result.stdout)
    assert result.returncode == 0, result.stderr
    if expected := [line.strip() for line in result.stdout.splitlines() if line.strip().startswith("expected failure")]:
        pytest.xfail("; ".join(expected))
