"""A site loses two of its three hosts, and later all of them."""

import json
import shutil
from pathlib import Path

import pytest

from tests.testbed.checks import check

from . import guide
from .checks import boot, credentials, events, hosts, machines
from .host import Host
from .rack import ARM64_RAMDISK, Rack, eventually

pytestmark = pytest.mark.full(shard=14)


def test_disaster(rack: Rack) -> None:
    # Set up three hosts and two machines.
    first = rack.found(guide.INIT)
    first.follow(guide.INIT_PROXY)
    machines.set_up(rack, 2)
    first.follow(guide.SET)
    token = first.follow(guide.ISSUE_TOKEN)
    second, third = rack.join(), rack.join()
    hosts.all_hosts_know_each_other(rack)
    rack.verify(_every_host_has_a_backup, credentials.the_sealing_key_rotates, events.the_stream_has_three_replicas)

    # Recover from the lone survivor.
    first.follow(guide.SET, setting="backup.interval_minutes=1")
    first.follow(guide.SET, setting="backup.keep=1")
    # The leader has every acknowledged event.
    third.shell(f"bessemer cluster transfer-leader {third.id}")
    before = events.history(third)
    rack.lose(first)
    rack.lose(second)
    kept = _backups(third)[-1]
    third.follow(guide.RECOVER)
    assert events.history(third)[: len(before)] == before, "the history has changed"
    _resume(rack, [first, second], token)
    _verify_service(rack)

    # Save a scheduled backup and the keys.
    before, newest = events.history(third), _backups(third)[-1]
    eventually(lambda: check(not newest.exists(), f"{newest.name} was not replaced"))
    assert kept.exists(), "the last backup from before the recovery was deleted"
    shutil.copy(_backups(third)[-1], rack.dir / "site.backup")
    shutil.copy(third.etc("join.json"), rack.dir)
    key = credentials.sealing_key(third)
    rack.lose(third)

    # Restore on a new host with a new address.
    new = rack.new_host()
    new.receive(rack.dir / "site.backup")
    message = new.refusal(guide.Command(guide.RESTORE.template.removesuffix(" --keys join.json")))
    assert key in message, f"the refusal does not name the key {key}: {message}"
    new.receive(rack.dir / "join.json")
    new.follow(guide.RESTORE)
    rack.hosts.append(new)
    assert events.history(new)[: len(before)] == before, "the history has changed"
    _resume(rack, [first, second, third], token)
    _verify_service(rack)

    # Grow to three hosts again.
    rack.join()
    rack.join()
    hosts.all_hosts_know_each_other(rack)
    rack.verify(
        events.the_stream_has_three_replicas,
        events.the_stream_has_every_event,
        hosts.doctor_finds_nothing,
        _a_purge_leaves_only_keys_and_data,
    )


def _resume(rack: Rack, lost: list[Host], token: str) -> None:
    (host,) = rack.hosts
    hosts.all_hosts_know_each_other(rack)
    expected = {each.id: "retired" for each in lost} | {host.id: "active"}
    assert hosts.states(host) == expected, "hosts"
    assert host.id not in [each.id for each in lost], "the host has the id of a lost one"
    for each in lost:
        credentials.check_refused(rack, credentials.admin_identity(each))
    credentials.check_token(rack, token, 200)

    list_holds = f"{guide.LIST_HOLDS.line()} -o json"
    assert len(json.loads(host.shell(list_holds))) == len(rack.servers), "held nodes"
    host.follow(guide.RELEASE)
    assert json.loads(host.shell(list_holds)) == [], "held nodes"
    machines.check_deployed(rack, machines.GOLDEN)
    # A backup has no images, and the lost hosts may have had both copies.
    machines.upload(host, machines.GOLDEN)


def _verify_service(rack: Rack) -> None:
    rack.verify(
        machines.undeploy_erases_the_data,
        machines.the_pinned_image_deploys,
        events.the_stream_has_every_event,
        boot.every_host_is_a_boot_proxy,
    )


def _backups(host: Host) -> list[Path]:
    backups = sorted(host.path("/var/lib/bessemer/backups").glob("*.backup"))
    assert backups, f"{host} has no backup"
    return backups


def _every_host_has_a_backup(rack: Rack) -> None:
    for host in rack.hosts:
        eventually(_backups, host)


def _a_purge_leaves_only_keys_and_data(rack: Rack) -> None:
    host = rack.hosts[0]
    hosts.check_running(host)
    shutil.rmtree(host.path(ARM64_RAMDISK))
    host.follow(guide.PURGE)
    assert host.shell("systemctl list-units --all --no-legend 'bessemer*'") == "", "units"
    assert host.shell("find /etc/systemd /usr -name 'bessemer*'") == "", "files and links"
    assert host.etc("join.json").exists(), "the keys are gone"
    assert any(host.path("/var/lib/bessemer/api").iterdir()), "the member's data is gone"
