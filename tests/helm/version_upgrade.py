"""An upgrade from the previous release's chart and programs, with unchanged values."""

import json
import shlex
from collections.abc import Iterator

from backups import await_backup, format_version, scheduled_backups
from images import VERSION
from lifecycle import BOOT_URL
from machine import NAME, NODE, Machine
from release import MINIMAL, Release, helm
from released import CHART, PREVIOUS_VERSION, released_chart
from rollouts import repeating
from testbed.checks import check
from testbed.processes import run
from upgrade.build import working_tree_feature_level
from workstation import Workstation


def version_upgrade(site: Release) -> Iterator[str]:
    site.upgrade(MINIMAL | {"admin.backup.keep": 2}, chart=released_chart(PREVIOUS_VERSION, site.processes.dir))
    await_version(site, PREVIOUS_VERSION)
    machine = Machine(site, BOOT_URL)
    machine.version = PREVIOUS_VERSION
    machine.enroll()
    machine.deploy()
    backup = await_backup(site)
    yield f"install {PREVIOUS_VERSION}, deploy and back up"
    back_up_with_old_program(site)
    yield "run the new backup script in the old image"

    upgrade(site)
    machine.version = VERSION
    yield f"upgrade to {VERSION}"
    newest = await_backup(site)
    site.wait(lambda: scheduled_backups(site) == {backup, newest}, "only the two newest backups to remain")
    check(format_version(site, newest) == 1, "compression was turned on by the upgrade")
    yield "continue the backups"

    add_conductor_storage(site)
    machine.deploy("rebuild")
    log = machine.operation_log()
    site.delete("pod", "--selector=app.kubernetes.io/component=conductor")
    site.settle()
    machine.check_operation_log(log)
    site.cli("event", "verify")
    yield "add the conductors' volumes, and deploy again"


def back_up_with_old_program(site: Release) -> None:
    """The new chart runs the old image while `image.tag` is pinned."""
    start = """
        mkdir /tmp/backups && cd /tmp/backups && touch --date=yesterday scheduled-0.backup
        KEEP=1 bash -c "$0" >/tmp/backups.log 2>&1 &
    """
    site.exec("admin-1", "bash", "-c", start, (CHART / "files/backup.sh").read_text())

    def has_only_new_backup() -> bool:
        names = site.exec("admin-1", "ls", "/tmp/backups").split()
        return len(names) == 1 and names[0].endswith("Z.backup")

    site.wait(has_only_new_backup, "a backup to replace the old one")


def upgrade(site: Release) -> None:
    def write() -> None:
        keys.append(f"written-{len(keys)}")
        workstation.cli("node", "set", NAME, "--extra", f"{keys[-1]}=yes")

    def read_state() -> object:
        node = site.rest("GET", NODE)
        fields = [node[key] for key in ("uuid", "provision_state", "power_state", "driver_info", "instance_info")]
        return site.status()["cluster_id"], site.secrets(), scheduled_backups(site), fields

    workstation, before = Workstation(site, "anna", PREVIOUS_VERSION), read_state()
    keys: list[str] = []
    with repeating(write):
        site.upgrade({})
    check(read_state() == before, "the upgrade changed the cluster's id, a Secret, the backups or the node")
    check(site.rest("GET", NODE)["extra"].keys() >= set(keys), "a write during the upgrade was lost")
    await_version(site, VERSION)
    level = working_tree_feature_level()
    site.wait(lambda: site.status()["feature_level"] == level, f"feature level {level}")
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
    check("conductor.storage cannot be added" in refused.stderr, f"the upgrade was not refused: {refused.stderr}")
    (delete,) = (line for line in refused.stderr.splitlines() if line.startswith("  kubectl "))
    run(*shlex.split(delete))
    site.upgrade(storage)
