"""The current build opens the sealed config drives, hand-overs and `source-settings` of feature level 8."""

import json

import pytest

from .checks import assert_compatible, for_releases
from .harness import sealed, web
from .harness.cluster import ORIGIN, REFUSED, FrozenCluster
from .harness.compare import regressions
from .harness.corrections import read_corrected
from .harness.history import Backup, stored_events
from .harness.releases import since
from .samples import level_8
from .samples.common import IMAGE, IMAGE_SHA256, MIB, await_state, origin
from .samples.level_7 import BY_URL

pytestmark = [pytest.mark.gate, pytest.mark.parallel]


@pytest.fixture
def sample(frozen):
    return frozen / "level-8"


@pytest.fixture
def cluster(sample):
    with sealed.open_sample(sample) as cluster:
        yield cluster


def assert_unchanged(cluster, sample, facts):
    assert_compatible(regressions(read_corrected(sample / "expected.json"), sealed.views(cluster)))
    firmware = read_corrected(sample / "firmware.json")
    # This is the revision of the whole history, which a conversion extends.
    del firmware["status"]["revision"]
    assert_compatible(regressions(firmware, level_8.firmware(cluster)))
    cluster.verify_tip(facts["tip"])


def assert_drives_unseal(cluster, facts):
    """Has each drive written to a blank disk, from the stored deployment."""
    cluster.enter_context(origin())
    disks = {node: cluster.machine_of(node) / "disk.img" for node in facts["sealed"]}
    for disk in disks.values():
        size = disk.stat().st_size
        with open(disk, "r+b") as file:
            file.truncate(len(IMAGE))
            file.truncate(size)
    cluster.start("image-cache")
    cluster.start("conductor")
    cluster.verbs("sealed sealed-by-rest", "rebuild")
    await_state(cluster, "sealed-ordered", "active")
    for node, texts in facts["sealed"].items():
        with open(disks[node], "rb") as disk:
            # The config drive is the last partition.
            disk.seek(-80 * MIB, 2)
            end = disk.read()
        assert [text for text in texts if text.encode() not in end] == [], node


@for_releases(*since("2ab018ff"))
def test_open_log_and_unseal_drives(cluster, sample, facts):
    cluster.start("api", data_dir="log")
    assert_unchanged(cluster, sample, facts)
    assert_drives_unseal(cluster, facts)


@for_releases(*since("2ab018ff"))
def test_open_snapshot_and_continue(cluster, sample, facts):
    cluster.enter_context(origin())
    cluster.start("api", data_dir="snapshot")
    assert_unchanged(cluster, sample, facts)
    cluster.start("image-cache")
    cluster.start("conductor")
    cluster.command("rollout release bios waiting")
    with cluster.caller("red"):
        cluster.verbs("kept-system", f"rebuild {BY_URL}", status=REFUSED)
    with cluster.caller("blue"):
        cluster.verbs("kept-system", "rebuild")
    cluster.verbs("auto-leased", "undeploy")
    assert not cluster.json("node", "show", "auto-leased")["spec"].get("lessee")
    cluster.command("rollout status bios --wait")
    assert level_8.turns(cluster) == {"flashed": "succeeded", "skipped": "skipped", "waiting": "succeeded"}


@for_releases(*since("2ab018ff"))
def test_restore_backup_and_unseal_drives(cluster, facts):
    cluster.restore("cluster.backup", "new")
    cluster.verify_tip(facts["tip"])
    cluster.command("cluster release --all --resume")
    assert_drives_unseal(cluster, facts)


@for_releases(*since("2ab018ff"))
def test_cache_uses_stored_source_settings(cluster):
    """No member runs, so only the file `source-settings` names the object store."""
    requested = cluster.enter_context(web.serve(ORIGIN, {level_8.OBJECT_PATH: IMAGE}))
    cluster.start("image-cache")
    cluster.client_env = cluster.certificate_env("direct") | {"BESSEMER_API": cluster.url("image-cache")}
    cluster.cli("image", "prepare", level_8.OBJECT, "--checksum", IMAGE_SHA256)
    assert level_8.OBJECT_PATH in requested


@for_releases(*since("2ab018ff"))
def test_sample_holds_sealed_drives(cluster, facts):
    state = json.loads(Backup.read(cluster.dir / "cluster.backup").state)
    nodes = {node["name"]: node for node in state["nodes"].values()}
    for name, texts in facts["sealed"].items():
        stored = json.dumps(nodes[name]["deployment"])
        assert "sealed:v1:" in stored, name
        assert [text for text in texts if text in stored] == [], name


@for_releases("2ab018ff")
def test_samples_have_level_8_from_their_first_event(frozen, subtests):
    """A sample `level-N` has the features that level N added, but the level of its release."""
    for sample, data_dir in (("level-6", "original/log"), ("level-7", "log"), ("level-8", "log")):
        with subtests.test(sample), FrozenCluster() as cluster:
            cluster.unpack(frozen / sample / "data.tar.zst")
            assert stored_events(cluster.dir / data_dir)[0]["event"]["data"]["feature_level"] == 8
