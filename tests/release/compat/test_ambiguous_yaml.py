"""`bessemer apply` rebuilds a machine only if its manifest changed, whichever release read it."""

import pytest

from .checks import assert_compatible, for_releases
from .harness.cluster import FrozenCluster
from .harness.corrections import corrected
from .harness.releases import RELEASES

pytestmark = [pytest.mark.gate, pytest.mark.parallel, for_releases(*RELEASES, is_shared=True)]

# The nodes and claims whose deployments contain `release: 22.10`.
WITH_RELEASE = {"trailing-zero", "host-numbers", "claim-numbers"}
CHANGED_SECRETS = "test_ambiguous_yaml: changed Metal3 Secrets"


def released(release):
    """Returns the results of the release's own `apply`, by case."""
    return {CHANGED_SECRETS: {"rebuilds": release in ("0695960", "a985217")}}


@pytest.fixture(scope="module")
def cluster(frozen):
    with FrozenCluster() as cluster:
        cluster.unpack(frozen / "ambiguous-yaml/data.tar.zst")
        cluster.start("api")
        yield cluster


def steps_of(cluster, frozen, old="", new="", *options):
    """Returns the steps of each node and claim after `old` is replaced in the manifests."""
    plan = {}
    for name in ("native.yaml", "metal3.yaml"):
        text = (frozen / "ambiguous-yaml" / name).read_text(encoding="utf-8")
        manifest = cluster.write(name, text.replace(old, new))
        items = cluster.json("apply", "--dry-run", *options, "-f", manifest)
        assert items
        plan |= {item["name"]: item["steps"] for item in items}
    return plan


def rebuilt(cluster, frozen, old, new, *options):
    return {
        name
        for name, steps in steps_of(cluster, frozen, old, new, *options).items()
        if "OVER WHAT RUNS" in " ".join(steps)
    }


def assert_rebuilt(cluster, frozen, old, new, changed):
    # Only `--reinstall` compares the frozen digests of Metal3 hosts and claims.
    assert rebuilt(cluster, frozen, old, new, "--reinstall") == changed
    metal3 = corrected(frozen.name, CHANGED_SECRETS, released(frozen.name)[CHANGED_SECRETS])
    native = {name for name in changed if not name.startswith(("host-", "claim-"))}
    assert rebuilt(cluster, frozen, old, new) == (changed if metal3["rebuilds"] else native)


def test_apply_plans_no_change(cluster, frozen):
    for options in ([], ["--reinstall"]):
        plan = steps_of(cluster, frozen, "", "", *options)
        assert_compatible([f"{name} {options}: {steps}" for name, steps in plan.items() if steps])


def test_apply_plans_rebuild_for_changed_text(cluster, frozen):
    deployed = {name for name in steps_of(cluster, frozen) if not name.startswith("pool-")}
    assert_rebuilt(cluster, frozen, "edition: first", "edition: second", deployed)


def test_apply_plans_rebuild_for_changed_number(cluster, frozen):
    assert_rebuilt(cluster, frozen, "release: 22.10", "release: 22.20", WITH_RELEASE)


def test_apply_plans_rebuild_for_dropped_zero_if_it_was_deployed(cluster, frozen):
    # 0695960 deployed 22.10 as 22.1, so its machines already have the new value.
    expected = set() if frozen.name == "0695960" else WITH_RELEASE
    assert_rebuilt(cluster, frozen, "release: 22.10", "release: 22.1", expected)
