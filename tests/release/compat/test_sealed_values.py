"""Public values that 0.3.0 has sealed are read as they were given."""

import pytest

from .checks import for_releases
from .harness import sealed

pytestmark = [pytest.mark.gate, pytest.mark.parallel, for_releases("37c133d1")]


@pytest.fixture
def sample(frozen):
    return frozen / "level-7"


@pytest.fixture
def cluster(sample):
    with sealed.open_sample(sample) as cluster:
        yield cluster


@pytest.fixture
def given(facts):
    return facts["sealed"]


def test_deployment_gets_the_authorized_keys(cluster, given):
    cluster.start("api", data_dir="snapshot")
    cluster.start("image-cache")
    cluster.request("PUT", "/v1/nodes/bootc/states/provision", {"target": "active"})
    spec = cluster.json("node", "show", "bootc")["status"]["deployment"]["spec"]
    assert spec["bootc"]["authorized_keys"].strip() == given["bootc_authorized_keys"].strip()


def test_rotation_stores_them_in_the_clear(cluster, given):
    cluster.write("secret-keys", cluster.cli("secrets", "key") + (cluster.dir / "secret-keys").read_text())
    cluster.start("api", data_dir="snapshot")
    cluster.cli("secrets", "rotate")
    shown = cluster.request("GET", "/v1/nodes/bootc")["instance_info"]
    shown |= cluster.request("GET", "/v1/nodes/ansible")["driver_info"]
    assert {key: shown[key] for key in given} == given
