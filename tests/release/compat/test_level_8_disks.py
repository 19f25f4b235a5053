"""Feature level 8 converts the disks and systems that level 7 has recorded. Later samples need no conversion."""

import re

import pytest

from tests.testbed.processes import kill

from .checks import assert_runs_image, change_system, disk, for_releases, has_user_data, read_disk
from .harness import sealed
from .harness.cluster import FAILED, REFUSED
from .samples.common import MIB, origin
from .samples.level_7 import USER_DATA, Sample
from .samples.oracle import feature_level

pytestmark = [pytest.mark.gate, pytest.mark.parallel, for_releases("37c133d1")]

HELD = ("surveyed", "written", "rebuilding")
WITH_CHOSEN_DISK = ("writing", "written", "rebuilding")
UNFINISHED = ("surveyed", *WITH_CHOSEN_DISK)
AT_REST = ("hinted", "unhinted", "adopted", "root-replaced", "disk-replaced", "disk-removed")
DECOY = "a-disk"


@pytest.fixture
def sample(frozen):
    return frozen / "level-7"


@pytest.fixture
def cluster(sample):
    with sealed.open_sample(sample) as cluster:
        cluster.enter_context(origin())
        cluster.start("api", data_dir="snapshot")
        cluster.start("image-cache")
        cluster.start("conductor")
        cluster.wait_until(lambda: feature_level(cluster) >= 8, "feature level 8")
        yield cluster


def status_of(cluster, node):
    return cluster.json("node", "show", node)["status"]


def add_decoy(cluster, node):
    """Adds a blank disk that a node without a record would choose, also by the hint `<in> -disk`."""
    Sample(cluster).insert_disk(node, DECOY)
    with open(disk(cluster, node, DECOY), "r+b") as file:
        file.truncate(disk(cluster, node, "disk").stat().st_size)


def assert_blank(cluster, node, *bays):
    for bay in bays:
        assert not any(read_disk(cluster, node, bay, MIB)), f"{bay} of {node} is not blank"


def assert_report(cluster, node, **outcomes):
    media = cluster.json("node", "erase-report", node)["media"]
    expected = [(f"{node}-{name}", outcome) for name, outcome in outcomes.items()]
    assert sorted((it["serial"], it["outcome"]) for it in media) == sorted(expected)


def test_deployments_finish_and_rebuild_on_their_disks(cluster, facts):
    assert {cluster.state(node) for node in HELD} == {"deploy hold"}
    assert cluster.state("writing") in ("wait call-back", "deploying")
    change_system(cluster, facts, "rebuilding")
    for node in WITH_CHOSEN_DISK:
        add_decoy(cluster, node)
    agents = {node: sealed.resume_agent(cluster, node) for node in UNFINISHED}
    with cluster.caller("red"):
        cluster.verbs(" ".join(HELD), "unhold")
    Sample(cluster).await_operations("writing")
    for node in UNFINISHED:
        assert_runs_image(cluster, facts, node)
        change_system(cluster, facts, node)
        # The conductor powers off only the agents that it has started.
        kill(agents[node])

    add_decoy(cluster, "surveyed")
    with cluster.caller("red"):
        cluster.verbs(" ".join(UNFINISHED), "rebuild --reset deploy-steps")
    for node in UNFINISHED:
        assert_runs_image(cluster, facts, node)
        assert_blank(cluster, node, DECOY)
    for node in ("surveyed", "writing", "written"):
        assert_blank(cluster, node, "data")
    assert has_user_data(cluster, "rebuilding")


def test_repair_after_snapshot_and_restart(cluster, facts, subtests):
    check_snapshot_and_restart(cluster)
    # These share a cluster to save time.
    with subtests.test("cleaning"):
        check_cleaning(cluster)
    with subtests.test("replaced root disks"):
        check_replaced_root_disks(cluster, facts)
    with subtests.test("deployment without cleaning"):
        check_deployment_without_cleaning(cluster, facts)
    with cluster.caller("audrey"):
        cluster.verify_tip(facts["tip"])


def check_snapshot_and_restart(cluster):
    def records():
        # The conductor may claim a node again at any time.
        return {node: status_of(cluster, node) | {"claim": None} for node in AT_REST}

    before = records()
    cluster.cli("cluster", "snapshot")
    cluster.stop("api")
    cluster.start("api", data_dir="snapshot")
    assert feature_level(cluster) >= 8
    assert records() == before


def check_cleaning(cluster):
    for node in ("disk-replaced", "disk-removed"):
        assert cluster.state(node) == "clean failed"
        assert any(read_disk(cluster, node, "disk", 512)), node
    Sample(cluster).insert_disk("disk-replaced", "data", USER_DATA, serial="new")
    cluster.verbs("disk-replaced", "manage", "provide")
    status = status_of(cluster, "disk-replaced")
    assert status["provision_state"] == "available"
    assert_blank(cluster, "disk-replaced", "disk", "data")
    assert_report(cluster, "disk-replaced", disk="erased", new="erased", data="skipped")
    assert re.search("unerased.*serial disk-replaced-data", "\n".join(status["warnings"]))

    # The conversion must not take an empty bay for a replacement.
    cluster.verbs("disk-removed", "manage")
    cluster.verbs("disk-removed", "provide", status=FAILED)
    assert status_of(cluster, "disk-removed")["failure_reason"] == "DISKS_MISSING"
    assert_blank(cluster, "disk-removed", "disk")
    assert_report(cluster, "disk-removed", disk="erased", data="failed")


def check_replaced_root_disks(cluster, facts):
    cluster.verbs("root-replaced", "abort", status=REFUSED)
    # Its hint is the serial number of the disk that has left, and excludes the replacement.
    cluster.verbs("root-replaced", "rebuild", status=FAILED)
    assert status_of(cluster, "root-replaced")["failure_reason"] == "ROOT_DISK_CHANGED"
    assert_blank(cluster, "root-replaced", "disk")
    cluster.verbs("root-replaced", "rebuild --root-device serial=root-replaced-new")

    Sample(cluster).insert_disk("unhinted", "disk", serial="new")
    cluster.verbs("unhinted", "rebuild")
    for node in ("root-replaced", "unhinted"):
        assert_runs_image(cluster, facts, node)
        assert has_user_data(cluster, node), node


def check_deployment_without_cleaning(cluster, facts):
    for node in ("hinted", "adopted"):
        add_decoy(cluster, node)
        change_system(cluster, facts, node)
    cluster.command("node set hinted adopted --automated-clean false")
    cluster.verbs("hinted adopted", "undeploy", "deploy --image tiny")
    for node in ("hinted", "adopted"):
        assert_runs_image(cluster, facts, node)
        assert_blank(cluster, node, DECOY)
        assert has_user_data(cluster, node), node
