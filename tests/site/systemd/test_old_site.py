"""Three hosts of the last release without a host manager are upgraded, with no file edited."""

import json
import shutil

import pytest

from tests.testbed.checks import check

from . import guide
from .checks import boot, credentials, events, hosts, machines, monitoring
from .rack import Rack, eventually
from .test_upgrade import install, upgrade

# The time includes the build of the release.
pytestmark = [pytest.mark.full(shard=14), pytest.mark.timeout(3600)]

WITHOUT_HOST_MANAGER = "a985217"


@pytest.mark.parametrize("rack", [WITHOUT_HOST_MANAGER], indirect=True)
def test_old_site(rack: Rack) -> None:
    # Set up three hosts with the old release.
    token = _set_up(rack)
    first = rack.hosts[0]
    before = events.history(first)

    # Upgrade.
    for host in rack.hosts:
        install(rack, host)
    upgrade(rack)
    # The old agent did not read the ids of simulated disks, so nothing identifies the root disks yet.
    for server in rack.servers:
        hint = f"--reset root-disk --root-device serial={server.disks['root'].serial}"
        first.shell(f"bessemer node rebuild {server.node} --image {machines.GOLDEN} {hint} --wait")
    machines.the_pinned_image_deploys(rack)

    # The hosts, the history and the old token are there.
    hosts.all_hosts_know_each_other(rack)
    assert events.history(first)[: len(before)] == before, "the history has changed"
    credentials.check_token(rack, token, 200)
    rack.hosts[1].follow(guide.REVOKE_TOKEN)
    credentials.check_token(rack, token, 401)
    assert first.address in [offer.server for offer in boot.BIOS.discover(1)], "network boot has stopped"
    rack.verify(
        _the_image_name_moves_into_the_ledger,
        machines.the_pinned_image_has_two_copies,
        credentials.tokens_are_issued_and_revoked,
        credentials.the_sealing_key_rotates,
    )

    # Turn on events, metrics, and network boot on every host.
    first.follow(guide.START_NATS_AFTER_UPGRADE)
    for host in rack.hosts:
        host.follow(guide.INIT_PROXY if host is first else guide.INIT)
    rack.verify(
        monitoring.every_service_is_ready, boot.every_host_is_a_boot_proxy, events.the_stream_has_three_replicas
    )

    # Replace the first host, with the old join.json.
    identity = credentials.admin_identity(first)
    rack.lose(first)
    rack.hosts[0].follow(guide.RETIRE, id=first.id)
    new = rack.new_host()
    new.receive(rack.dir / "join.json")
    new.follow(guide.JOIN_WITH_FILE)
    rack.hosts.append(new)
    hosts.all_hosts_know_each_other(rack)
    credentials.check_token(rack, token, 401)
    assert credentials.sealing_key(new) == credentials.sealing_key(rack.hosts[0]), "the new host's sealing key"
    new.shell(f"bessemer cluster transfer-leader {new.id}")

    def the_retired_certificate_is_refused(rack: Rack) -> None:
        credentials.check_refused(rack, identity)

    rack.verify(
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


def _doctor_recommends_the_storage_settings(rack: Rack) -> None:
    host = rack.hosts[0]
    advice = eventually(hosts.finding, host, "warning", "lacks settings that limit")["advice"]
    assert advice.startswith(guide.SHOW_SETTINGS.line()) and advice.count("=") == 3, f"unexpected advice: {advice}"
    host.shell(advice)


def _the_image_name_moves_into_the_ledger(rack: Rack) -> None:
    """A copy may have the name too, so the loss of the first host does not always show this."""

    def is_recorded() -> None:
        records = [record for _, record in events.history(rack.hosts[0]) if record["subject"] == "cluster"]
        check(f'"{machines.GOLDEN}"' in json.dumps(records), f"no event of the cluster names {machines.GOLDEN}")

    eventually(is_recorded)


def _set_up(rack: Rack) -> str:
    """Follows the old release's guides, which edit files. Returns a token that is in the files."""
    first, *others = (rack.new_host(rack.inputs.old_package) for _ in range(3))
    first.follow(guide.INIT_PROXY)
    rack.hosts = [first, *others]
    issued = first.query("token issue anna --role operator")
    for host in others:
        host.receive(first.etc("join.json"))
        host.follow(guide.JOIN_WITH_FILE)
    # Only the last host's file lists all three.
    shutil.copy(others[-1].etc("join.json"), rack.dir)
    for host in rack.hosts:
        host.shell(f"echo '{issued['line']}' >> /etc/bessemer/tokens")
        host.shell(r"printf '\n[deploy]\nerase_devices_priority = 10\n' >> /etc/bessemer/api.toml")
        host.shell("systemctl restart bessemer-api")
        hosts.all_members_vote(rack)
    machines.set_up(rack, 3)
    return str(issued["token"])
