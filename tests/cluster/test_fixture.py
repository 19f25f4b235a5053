"""`Cluster` configures its services as `bessemer init` does."""

import re
import tomllib
from pathlib import Path

import pytest

from tests.testbed.cluster import CACHE, Cluster

pytestmark = pytest.mark.gate

# Each key that may differ, or that one side may lack, with the reason.
DIFFERENCES = {
    "api": {},
    "conductor": {
        "id": "`init` names a conductor after its host, and a Cluster has several on one host.",
        "fake.machines_dir": "Only tests have simulated machines.",
        "fake.agent_program": "Only tests have simulated machines.",
        "logs.dir": "A site has it too, from `bessemer serve` or from the conductor's unit.",
        "http.listen": "Simulated machines boot no ramdisk. A test of boot media configures these listeners.",
        "http.insecure": "See `http.listen`.",
        "http.https.listen": "See `http.listen`.",
    },
    CACHE: {"peers": "It is empty on a single host, which is also the default."},
}


def masked(value):
    """Replaces the addresses and directories that any two sites have of their own."""
    if isinstance(value, dict):
        return {key: masked(item) for key, item in value.items()}
    if isinstance(value, list):
        return list(map(masked, value))
    if isinstance(value, str):
        return "PATH" if Path(value).is_absolute() else re.sub(r"127[.\d]+:\d+", "ADDRESS", value)
    return value


def flattened(table, prefix=""):
    flat = {}
    for key, value in table.items():
        flat |= flattened(value, f"{prefix}{key}.") if isinstance(value, dict) else {prefix + key: masked(value)}
    return flat


@pytest.fixture(scope="module")
def directories():
    """Of the files that a Cluster has started its services with, and of the files of `init`."""
    with Cluster() as cluster:
        cluster.start_all()
        yield cluster.dir, cluster.init("--no-start")


@pytest.mark.parametrize("service", DIFFERENCES)
def test_configuration_differs_from_that_of_init_only_as_listed(directories, service):
    ours, of_init = (flattened(tomllib.loads((it / f"{service}.toml").read_text())) for it in directories)
    differences = {
        key: (ours.get(key), of_init.get(key)) for key in ours | of_init if ours.get(key) != of_init.get(key)
    }
    assert differences.keys() == DIFFERENCES[service].keys(), f"in Cluster and in `init`: {differences}"
