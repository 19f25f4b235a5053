"""A site loses two of its three hosts, and later all of them."""

import json
import shutil
from pathlib import Path

import guide
from checks import boot, credentials, events, hosts, machines
from host import Host
from lab import ARM64_RAMDISK, Lab, check_equal, eventually
from tests.testbed.checks import check


def run(lab: Lab) -> None:
    with lab.step("set up three hosts and two machines"):
        first = lab.found(guide.INIT)
        first.follow(guide.INIT_PROXY)
        machines.set_up(lab, 2)
        first.follow(guide.SET)
        token = first.follow(guide.ISSUE_TOKEN)
        second, third = lab.join(), lab.join()
        hosts.all_hosts_know_each_other(lab)
    lab.verify(_every_host_has_a_backup, credentials.the_sealing_key_rotates, events.the_stream_has_three_replicas)

    with lab.step("recover from the lone survivor"):
        first.follow(guide.SET, setting="backup.interval_minutes=1")
        first.follow(guide.SET, setting="backup.keep=1")
        # The leader has every acknowledged event.
        third.shell(f"bessemer cluster transfer-leader {third.id}")
        before = events.history(third)
        lab.lose(first)
        lab.lose(second)
        kept = _backups(third)[-1]
        third.follow(guide.RECOVER)
        check(events.history(third)[: len(before)] == before, "the history has changed")
        _resume(lab, [first, second], token)
    _verify_service(lab)

    with lab.step("save a scheduled backup and the keys"):
        before, newest = events.history(third), _backups(third)[-1]
        eventually(lambda: check(not newest.exists(), f"{newest.name} was not replaced"))
        check(kept.exists(), "the last backup from before the recovery was deleted")
        shutil.copy(_backups(third)[-1], lab.dir / "site.backup")
        shutil.copy(third.etc("join.json"), lab.dir)
        key = credentials.sealing_key(third)
        lab.lose(third)

    with lab.step("restore on a new host with a new address"):
        new = lab.new_host()
        new.receive(lab.dir / "site.backup")
        message = new.refusal(guide.Command(guide.RESTORE.template.removesuffix(" --keys join.json")))
        check(key in message, f"the refusal does not name the key {key}: {message}")
        new.receive(lab.dir / "join.json")
        new.follow(guide.RESTORE)
        lab.hosts.append(new)
        check(events.history(new)[: len(before)] == before, "the history has changed")
        _resume(lab, [first, second, third], token)
    _verify_service(lab)

    with lab.step("grow to three hosts again"):
        lab.join()
        lab.join()
        hosts.all_hosts_know_each_other(lab)
    lab.verify(
        events.the_stream_has_three_replicas,
        events.the_stream_has_every_event,
        hosts.doctor_finds_nothing,
        _a_purge_leaves_only_keys_and_data,
    )


def _resume(lab: Lab, lost: list[Host], token: str) -> None:
    (host,) = lab.hosts
    hosts.all_hosts_know_each_other(lab)
    expected = {each.id: "retired" for each in lost} | {host.id: "active"}
    check_equal(hosts.states(host), expected, "hosts")
    check(host.id not in [each.id for each in lost], "the host has the id of a lost one")
    for each in lost:
        credentials.check_refused(lab, credentials.admin_identity(each))
    credentials.check_token(lab, token, 200)

    list_holds = f"{guide.LIST_HOLDS.line()} -o json"
    check_equal(len(json.loads(host.shell(list_holds))), len(lab.servers), "held nodes")
    host.follow(guide.RELEASE)
    check_equal(json.loads(host.shell(list_holds)), [], "held nodes")
    machines.check_deployed(lab, machines.GOLDEN)
    # A backup has no images, and the lost hosts may have had both copies.
    machines.upload(host, machines.GOLDEN)


def _verify_service(lab: Lab) -> None:
    lab.verify(
        machines.undeploy_erases_the_data,
        machines.the_pinned_image_deploys,
        events.the_stream_has_every_event,
        boot.every_host_is_a_boot_proxy,
    )


def _backups(host: Host) -> list[Path]:
    backups = sorted(host.path("/var/lib/bessemer/backups").glob("*.backup"))
    check(backups, f"{host} has no backup")
    return backups


def _every_host_has_a_backup(lab: Lab) -> None:
    for host in lab.hosts:
        eventually(_backups, host)


def _a_purge_leaves_only_keys_and_data(lab: Lab) -> None:
    host = lab.hosts[0]
    hosts.check_running(host)
    shutil.rmtree(host.path(ARM64_RAMDISK))
    host.follow(guide.PURGE)
    check_equal(host.shell("systemctl list-units --all --no-legend 'bessemer*'"), "", "units")
    check_equal(host.shell("find /etc/systemd /usr -name 'bessemer*'"), "", "files and links")
    check(host.etc("join.json").exists(), "the keys are gone")
    check(any(host.path("/var/lib/bessemer/api").iterdir()), "the member's data is gone")
