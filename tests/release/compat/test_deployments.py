"""The current build opens frozen deployments, and `bessemer apply` recognises them."""

import itertools

import pytest

from .checks import assert_compatible, for_releases
from .harness import outputs
from .harness.corrections import corrected
from .harness.releases import RELEASES, read_json

pytestmark = [pytest.mark.gate, pytest.mark.parallel, for_releases(*RELEASES)]

MANIFESTS = ("native.yaml", "metal3.yaml")
CHANGED_HINTS = "test_deployments: changed root device hints of a Metal3 host"


def released(release):
    """Returns the results of the release's own `apply`, by case."""
    return {CHANGED_HINTS: {"metal3-host": "rebuild" if release in ("0695960", "a985217") else "update"}}


@pytest.fixture
def sample(frozen):
    return frozen / "deployments"


@pytest.fixture
def cluster(cluster, sample):
    cluster.unpack(sample / "data.tar.zst")
    assert list(cluster.dir.glob("member/snapshot-*")) == []
    return cluster


def test_open_data_directory(cluster, sample):
    cluster.start("api")
    assert_compatible(outputs.compare(cluster, sample / "expected"))
    cluster.verify_tip(read_json(sample / "expected/facts.json")["tip"])


def steps_of(cluster, manifest, *options):
    items = cluster.json("apply", "--dry-run", *options, "-f", manifest)
    return {item["name"]: item["steps"] for item in items}


def changes(cluster, sample, manifest, old, new, *options):
    """Maps each node that changes after `old` is replaced to `rebuild` or `update`."""
    text = (sample / manifest).read_text(encoding="utf-8").replace(old, new)
    plan = steps_of(cluster, cluster.write(manifest, text), *options)
    return {
        name: "rebuild" if any("deploy" in step or "rebuild" in step for step in steps) else "update"
        for name, steps in plan.items()
        if steps
    }


def test_apply_plans_no_change(cluster, sample):
    cluster.start("api")
    # Only `--reinstall` compares the frozen digests of Metal3 hosts.
    for manifest, options in itertools.product(MANIFESTS, ([], ["--reinstall"])):
        plan = steps_of(cluster, sample / manifest, *options)
        assert plan
        assert {name: steps for name, steps in plan.items() if steps} == {}, (manifest, options)


def test_apply_plans_rebuild_for_planted_change(cluster, frozen, sample):
    cluster.start("api")
    native = ("native.yaml", "hostname: bootc", "hostname: other")
    assert changes(cluster, sample, *native) == {"bootc": "rebuild"}
    assert changes(cluster, sample, *native, "--reinstall") == {"bootc": "rebuild"}

    metal3 = ("metal3.yaml", "minSizeGigabytes: 1", "minSizeGigabytes: 2")
    expected = corrected(frozen.name, CHANGED_HINTS, released(frozen.name)[CHANGED_HINTS])
    assert changes(cluster, sample, *metal3) == expected
    # The run would be refused: the sample's network data is for no card of this host.
    assert changes(cluster, sample, *metal3, "--reinstall", "--strict=false") == {"metal3-host": "rebuild"}


def test_sample_has_config_drive_with_every_deploy_interface(frozen):
    nodes = read_json(frozen / "deployments/expected/node-list.json")
    specs = {it["metadata"]["name"]: it["status"].get("deployment", {}).get("spec") for it in nodes}
    for interface in ("direct", "custom-agent", "ramdisk", "ansible", "bootc", "anaconda"):
        drives = [spec.get("config_drive") for spec in specs.values() if spec["deploy_interface"] == interface]
        assert any(drives), interface
    # `noop` takes no config drive, and a node reports the interface that `autodetect` has chosen.
    assert specs["noop"]["deploy_interface"] == "noop"
    assert specs["autodetect"]["deploy_interface"] == "ramdisk"
