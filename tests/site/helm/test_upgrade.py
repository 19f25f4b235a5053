"""An upgrade from the previous release's chart and programs, with unchanged values."""

import json
import shlex

import pytest

from tests.testbed.processes import run

from .backups import await_backup, format_version, scheduled_backups
from .control_plane import Json
from .images import VERSION
from .machine import NAME, NODE, Machine
from .release import BOOT_URL, MINIMAL, WAIT_SECONDS, Release, helm
from .released import PREVIOUS_VERSION, released_chart
from .rollouts import repeating
from .workstation import Workstation

pytestmark = [pytest.mark.full(shard=15), pytest.mark.timeout(2 * 3600)]


@pytest.mark.parametrize("site", [PREVIOUS_VERSION], indirect=True)
def test_upgrade(site: Release) -> None:
    site.kubectl("label", "namespace", site.namespace, "pod-security.kubernetes.io/enforce=restricted")
    site.upgrade(MINIMAL | {"admin.backup.keep": 2}, chart=released_chart(PREVIOUS_VERSION, site.processes.dir))
    await_version(site, PREVIOUS_VERSION)
    machine = Machine(site, BOOT_URL)
    machine.version = PREVIOUS_VERSION
    machine.enroll()
    machine.deploy()
    backup = await_backup(site)
    refuse(site, {"image.tag": PREVIOUS_VERSION, "api.imageTag": VERSION}, "the conductor pods would keep")
    refuse_without_member(site)

    upgrade(site)
    machine.version = VERSION
    newest = await_backup(site)
    site.wait(lambda: scheduled_backups(site) == {backup, newest}, "only the two newest backups to remain")
    assert format_version(site, newest) == 1, "compression was turned on by the upgrade"

    add_conductor_storage(site)
    machine.deploy("rebuild")
    log = machine.operation_log()
    site.delete("pod", "--selector=app.kubernetes.io/component=conductor")
    site.settle()
    machine.check_operation_log(log)
    site.cli("event", "verify")


def refuse(site: Release, changes: Json, reason: str) -> None:
    """The hook must fail for this reason, and restart nothing."""
    pods = "api-1", "api-2", "conductor-1", "image-cache-1"
    containers = list(map(site.container_id, pods))
    result = helm("upgrade", site.values | changes, f"--namespace={site.namespace}", f"--timeout={WAIT_SECONDS}s")
    assert "pre-upgrade hooks failed" in result.stderr, "Helm's error"
    assert reason in site.kubectl("logs", "job/bessemer-upgrade"), "the hook's log"
    assert list(map(site.container_id, pods)) == containers, "a refused upgrade has restarted a service"


def refuse_without_member(site: Release) -> None:
    """A rollout would start at member 3, so only the hook objects to its absence."""
    site.kubectl("taint", "nodes", "--all", "reserved:NoSchedule")
    site.delete("pod", "bessemer-api-3")
    refuse(site, {}, f"API service 3 at {site.member_address(3)} does not respond")
    site.kubectl("taint", "nodes", "--all", "reserved-")
    site.settle()


def upgrade(site: Release) -> None:
    def write() -> None:
        keys.append(f"written-{len(keys)}")
        workstation.cli("node", "set", NAME, "--extra", f"{keys[-1]}=yes")

    def read_state() -> object:
        node = site.rest("GET", NODE)
        fields = [node[key] for key in ("uuid", "provision_state", "power_state", "driver_info", "instance_info")]
        return site.status()["cluster_id"], site.secrets(), scheduled_backups(site), fields

    def upgrade_backups() -> set[str]:
        return set(site.exec("admin-1", "find", ".", "-name", f"before-{VERSION}-*.backup").split())

    workstation, before, backups = Workstation(site, "anna", PREVIOUS_VERSION), read_state(), upgrade_backups()
    keys: list[str] = []
    with repeating(write):
        site.upgrade({})
    assert read_state() == before, "the upgrade changed the cluster's id, a Secret, the backups or the node"
    assert site.rest("GET", NODE)["extra"].keys() >= set(keys), "a write during the upgrade was lost"
    assert len(upgrade_backups() - backups) == 1, "the upgrade did not take one backup"
    hooks = "--selector=app.kubernetes.io/component=upgrade"
    left = site.kubectl("get", "jobs,serviceaccounts,roles,rolebindings,configmaps", hooks, "--output=name")
    assert not left, f"the hooks have left {left}"
    await_version(site, VERSION)
    site.cli("doctor")


def await_version(site: Release, version: str) -> None:
    def versions() -> list[str]:
        processes = json.loads(site.cli("cluster", "status", "-o", "json"))["versions"]["processes"]
        return [it.get("version") for it in processes]

    site.wait(lambda: versions() == [version] * 7, f"three members, two caches and two conductors of {version}")


def add_conductor_storage(site: Release) -> None:
    """Runs the command that Helm prints."""
    storage = {"conductor.storage.size": "1Gi"}
    refused = helm("upgrade", site.values | storage, f"--namespace={site.namespace}")
    assert "conductor.storage cannot be added" in refused.stderr, f"the upgrade was not refused: {refused.stderr}"
    (delete,) = (line for line in refused.stderr.splitlines() if line.startswith("  kubectl "))
    run(*shlex.split(delete))
    site.upgrade(storage)
