"""The current build opens the data directory, backup, export, image cache and sealed secrets of each release."""

import hashlib
import json

import pytest

from .checks import assert_compatible, for_releases
from .harness import outputs
from .harness.cluster import IMAGES, LEVEL_5_IMAGES, FrozenCluster, url
from .harness.compare import regressions
from .harness.releases import FROZEN, RELEASES, read_json, since

pytestmark = [pytest.mark.gate, pytest.mark.parallel]

# A second sample of a985217, with the commands and fields that feature level 5 added.
LEVEL_5 = "a985217/level-5"
EVERY_SAMPLE = for_releases(*RELEASES, LEVEL_5)
# In these, nodes with the number 1 are in the snapshot, and those with 2 only in the log.
WITH_STAGED_IMAGES = for_releases(*since("a985217"), LEVEL_5)


@pytest.fixture
def cluster(frozen):
    with FrozenCluster(is_level_5=frozen == FROZEN / LEVEL_5) as cluster:
        cluster.unpack(frozen / "data.tar.zst")
        # The cache deletes uploads that are older than a day.
        for upload in cluster.dir.glob("cache/uploads/*"):
            upload.touch()
        yield cluster


@pytest.fixture
def expected(frozen):
    return frozen / "expected"


@pytest.fixture
def facts(expected):
    facts = read_json(expected / "facts.json")
    return facts | {"sha256": facts.get("sha256") or {"tiny": facts["image_sha256"]}}


def assert_deploys(cluster, facts, name, image):
    """Checks the bytes on the disk, and returns how many were sent."""
    cluster.cli("node", "deploy", name, "--image", image, "--wait", "--timeout", 120)
    node = cluster.json("node", "show", name)
    with open(cluster.dir / "machines" / node["metadata"]["id"] / "disk.img", "rb") as disk:
        assert hashlib.sha256(disk.read(facts["image_bytes"])).hexdigest() == facts["sha256"][image]
    return int(node["status"]["deployment"]["write"]["wire_bytes"])


def assert_outputs_unchanged(cluster, facts, expected):
    assert_compatible(outputs.compare(cluster, expected))
    past = facts["node_at"]
    node = cluster.json("node", "show", past["node"], "--at", past["revision"])
    assert_compatible(regressions(read_json(expected / "node-at.json"), node, "node-at"))
    cluster.verify_tip(facts["tip"])


def assert_secrets_unseal(cluster, facts):
    log = cluster.dir / "ipmi-passwords"
    for node, password in facts["passwords"].items():
        log.write_text("")
        cluster.cli("node", "power", "reboot", node, "--wait", "--timeout", 60)
        assert password in log.read_text().split(), node


@EVERY_SAMPLE
def test_open_data_directory_and_unseal_secrets(cluster, facts, expected):
    cluster.start("api")
    assert_outputs_unchanged(cluster, facts, expected)
    cluster.start("conductor")
    assert_secrets_unseal(cluster, facts)


@EVERY_SAMPLE
def test_restore_backup_and_unseal_secrets(cluster, facts, expected):
    cluster.restore("cluster.backup", "restored")
    assert_outputs_unchanged(cluster, facts, expected)
    cluster.start("conductor")
    assert_secrets_unseal(cluster, facts)


@EVERY_SAMPLE
def test_verify_export(cluster, facts):
    cluster.cli("event", "verify", "--file", "events.jsonl", "--against", facts["tip"])


@EVERY_SAMPLE
def test_verify_rejects_altered_export(cluster, facts):
    export = (cluster.dir / "events.jsonl").read_text(encoding="utf-8")
    assert "rack 7" in export
    altered = cluster.write("altered.jsonl", export.replace("rack 7", "rack 8"))
    cluster.cli("event", "verify", "--file", altered, "--against", facts["tip"], status=1)


@EVERY_SAMPLE
def test_deploy_cached_image_then_snapshot_and_restart(cluster, facts, expected):
    cluster.start("api")
    cluster.start("image-cache")
    images = cluster.json("image", "list")
    listed = json.dumps(read_json(expected / "image-list.json")).replace(url(LEVEL_5_IMAGES), url(IMAGES))
    assert_compatible(regressions(json.loads(listed), images, "image-list"))
    cluster.cli("image", "verify", "tiny")

    # The origin of the image is not running, so the bytes can only come from the frozen pack.
    cluster.start("conductor")
    assert_deploys(cluster, facts, "available-1", "tiny")

    # The directory now mixes the formats of both versions.
    cluster.stop("conductor")
    cluster.cli("cluster", "snapshot")
    cluster.stop("api")
    cluster.start("api")
    assert cluster.state("available-1") == "active"
    cluster.verify_tip(facts["tip"])


def free_node(cluster, number):
    if cluster.is_level_5:
        # The agent that fast track kept on this machine no longer runs.
        cluster.cli("node", "power", "off", f"idle-{number}", "--wait", "--timeout", 60)
        return f"idle-{number}"
    cluster.cli("node", "provide", f"inspected-{number}", "--wait", "--timeout", 120)
    return f"inspected-{number}"


def assert_images_deploy(cluster, facts, number):
    cluster.start("conductor")
    whole = assert_deploys(cluster, facts, f"available-{number}", "tiny")
    assert assert_deploys(cluster, facts, f"staged-{number}", "tiny") < whole / 2
    assert_deploys(cluster, facts, free_node(cluster, number), "uploaded")
    cluster.verify_tip(facts["tip"])


@WITH_STAGED_IMAGES
def test_deploy_staged_and_uploaded_images(cluster, facts):
    cluster.start("api")
    cluster.start("image-cache")
    assert_images_deploy(cluster, facts, 1)


@WITH_STAGED_IMAGES
def test_restore_backup_and_prepare_upload_again(cluster, facts):
    cluster.restore("cluster.backup", "restored")
    cluster.start("image-cache")
    cluster.cli("image", "evict", "uploaded", "--force")
    upload = (facts["upload"], "--checksum", facts["sha256"]["uploaded"])
    cluster.cli("image", "prepare", *upload, "--name", "uploaded")
    assert_images_deploy(cluster, facts, 2)


@for_releases(LEVEL_5)
def test_apply_plans_no_change(cluster, expected):
    cluster.start("api")
    plan = cluster.json("apply", "--dry-run", "-f", "fleet.yaml")
    assert_compatible(regressions(read_json(expected / "apply-plan.json"), plan, "plan"))
