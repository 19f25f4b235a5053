"""Three hosts of the last release without a host manager are upgraded, with no file edited."""

import json
import shutil

import guide
from checks import boot, credentials, events, hosts, machines, monitoring
from lab import Lab, check_equal, eventually
from tests.testbed.checks import check

from .upgrade import install, upgrade


def run(lab: Lab) -> None:
    with lab.step("set up three hosts with the old release"):
        token = _set_up(lab)
        first = lab.hosts[0]
        before = events.history(first)

    with lab.step("upgrade"):
        for host in lab.hosts:
            install(lab, host)
        upgrade(lab)
        # The old agent did not read the ids of simulated disks, so nothing identifies the root disks yet.
        for server in lab.servers:
            hint = f"--reset root-disk --root-device serial={server.disks['root'].serial}"
            first.shell(f"bessemer node rebuild {server.node} --image {machines.GOLDEN} {hint} --wait")
        machines.the_pinned_image_deploys(lab)

    with lab.step("the hosts, the history and the old token are there"):
        hosts.all_hosts_know_each_other(lab)
        check(events.history(first)[: len(before)] == before, "the history has changed")
        credentials.check_token(lab, token, 200)
        lab.hosts[1].follow(guide.REVOKE_TOKEN)
        credentials.check_token(lab, token, 401)
        check(first.address in [offer.server for offer in boot.BIOS.discover(1)], "network boot has stopped")
    lab.verify(
        _the_image_name_moves_into_the_ledger,
        machines.the_pinned_image_has_two_copies,
        credentials.tokens_are_issued_and_revoked,
        credentials.the_sealing_key_rotates,
    )

    with lab.step("turn on events, metrics, and network boot on every host"):
        first.follow(guide.START_NATS_AFTER_UPGRADE)
        for host in lab.hosts:
            host.follow(guide.INIT_PROXY if host is first else guide.INIT)
    lab.verify(monitoring.every_service_is_ready, boot.every_host_is_a_boot_proxy, events.the_stream_has_three_replicas)

    with lab.step("replace the first host, with the old join.json"):
        identity = credentials.admin_identity(first)
        lab.lose(first)
        lab.hosts[0].follow(guide.RETIRE, id=first.id)
        new = lab.new_host()
        new.receive(lab.dir / "join.json")
        new.follow(guide.JOIN_WITH_FILE)
        lab.hosts.append(new)
        hosts.all_hosts_know_each_other(lab)
        credentials.check_token(lab, token, 401)
        check_equal(credentials.sealing_key(new), credentials.sealing_key(lab.hosts[0]), "the new host's sealing key")
        new.shell(f"bessemer cluster transfer-leader {new.id}")

    def the_retired_certificate_is_refused(lab: Lab) -> None:
        credentials.check_refused(lab, identity)

    lab.verify(
        the_retired_certificate_is_refused,
        machines.undeploy_erases_the_data,
        credentials.certificates_are_renewed,
        credentials.the_authority_rotates,
        machines.the_pinned_image_deploys,
        boot.every_host_is_a_boot_proxy,
        events.the_stream_has_every_event,
        machines.the_pinned_image_has_two_copies,
        _doctor_recommends_the_storage_settings,
        hosts.doctor_finds_nothing,
    )


def _doctor_recommends_the_storage_settings(lab: Lab) -> None:
    host = lab.hosts[0]
    advice = eventually(hosts.finding, host, "warning", "lacks settings that limit")["advice"]
    check(advice.startswith(guide.SHOW_SETTINGS.line()) and advice.count("=") == 3, f"unexpected advice: {advice}")
    host.shell(advice)


def _the_image_name_moves_into_the_ledger(lab: Lab) -> None:
    """A copy may have the name too, so the loss of the first host does not always show this."""

    def is_recorded() -> None:
        records = [record for _, record in events.history(lab.hosts[0]) if record["subject"] == "cluster"]
        check(f'"{machines.GOLDEN}"' in json.dumps(records), f"no event of the cluster names {machines.GOLDEN}")

    eventually(is_recorded)


def _set_up(lab: Lab) -> str:
    """Follows the old release's guides, which edit files. Returns a token that is in the files."""
    first, *others = (lab.new_host(lab.inputs.old_package) for _ in range(3))
    first.follow(guide.INIT_PROXY)
    lab.hosts = [first, *others]
    issued = first.query("token issue anna --role operator")
    for host in others:
        host.receive(first.etc("join.json"))
        host.follow(guide.JOIN_WITH_FILE)
    # Only the last host's file lists all three.
    shutil.copy(others[-1].etc("join.json"), lab.dir)
    for host in lab.hosts:
        host.shell(f"echo '{issued['line']}' >> /etc/bessemer/tokens")
        host.shell(r"printf '\n[deploy]\nerase_devices_priority = 10\n' >> /etc/bessemer/api.toml")
        host.shell("systemctl restart bessemer-api")
        hosts.all_members_vote(lab)
    machines.set_up(lab, 3)
    return str(issued["token"])
