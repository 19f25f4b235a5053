"""Each of a site's three hosts is lost and replaced, until none of the first ones is left."""

import time
from collections.abc import Callable

import pytest

from . import guide
from .checks import boot, credentials, events, hosts, machines
from .host import Host
from .rack import Rack, check_equal, eventually

pytestmark = pytest.mark.full(shard=14)

# The exit status of a member that must not be restarted.
CANNOT_SERVE = "78"
# Each runs during one of the three losses.
SLOW_CHECKS = (
    credentials.the_sealing_key_rotates,
    credentials.certificates_are_renewed,
    boot.a_new_dns_server_reaches_every_host,
)


def test_loss(rack: Rack) -> None:
    # Set up three hosts and six machines.
    first = rack.found(guide.INIT_RANGE)
    machines.set_up(rack, 6)
    first.follow(guide.SET)
    valid, revoked = (first.follow(guide.ISSUE_TOKEN, name=name) for name in ("stays", "leaves"))
    first.follow(guide.REVOKE_TOKEN, name="leaves")
    rack.join()
    rack.join()
    hosts.all_hosts_know_each_other(rack)
    rack.verify(
        _an_emptied_first_host_founds_no_cluster,
        machines.the_pinned_image_has_two_copies,
        events.the_stream_has_three_replicas,
    )

    for host, slow_check in zip(list(rack.hosts), SLOW_CHECKS, strict=True):
        _lose(rack, host, slow_check)
        _replace(rack, host)

    # The first host's tokens hold.
    credentials.check_token(rack, valid, 200)
    credentials.check_token(rack, revoked, 401)
    rack.verify(
        machines.undeploy_erases_the_data,
        machines.the_pinned_image_deploys,
        events.the_stream_has_every_event,
        boot.every_host_leases_addresses,
        hosts.doctor_finds_nothing,
    )


def _lose(rack: Rack, host: Host, slow_check: Callable[[Rack], None]) -> None:
    # Lose the leader while machines deploy.
    host.shell(f"bessemer cluster transfer-leader {host.id}")
    with machines.deploying(rack):
        rack.lose(host)
    rack.verify(
        credentials.tokens_are_issued_and_revoked,
        slow_check,
        _the_authority_does_not_rotate,
        machines.a_new_upload_deploys,
        boot.every_host_leases_addresses,
        events.the_stream_has_every_event,
        machines.the_pinned_image_has_two_copies,
    )


def _replace(rack: Rack, lost: Host) -> None:
    survivor, identity = rack.hosts[0], credentials.admin_identity(lost)
    # Retiring forgets the conductor too, which the other two hosts show.
    if lost.id == 2:
        survivor.follow(guide.FORGET_CONDUCTOR, id="host-2")
        for host in rack.hosts:
            assert "host-2" not in [each["id"] for each in host.query("conductor list")], f"{host} lists host-2"
    survivor.follow(guide.RETIRE, id=lost.id)
    known = hosts.states(survivor)
    assert known[lost.id] == "retired", f"state of {lost}"
    credentials.check_refused(rack, identity)
    assert rack.join().id not in known, "the new host has the id of an earlier one"
    hosts.all_hosts_know_each_other(rack)

    def the_retired_host_returns_and_shuts_down(rack: Rack) -> None:
        lost.boot()
        try:
            eventually(hosts.check_shut_down, lost)
        finally:
            lost.cut_power()
        hosts.all_hosts_know_each_other(rack)

    rack.verify(the_retired_host_returns_and_shuts_down, events.the_stream_has_three_replicas)


def _the_authority_does_not_rotate(rack: Rack) -> None:
    before = [host.etc("ca.pem").read_text() for host in rack.hosts]
    rack.hosts[0].refusal(guide.ROTATE_AUTHORITY)
    assert before == [host.etc("ca.pem").read_text() for host in rack.hosts], "a refused rotation changed ca.pem"


def _an_emptied_first_host_founds_no_cluster(rack: Rack) -> None:
    emptied, other = rack.hosts[:2]
    cluster = hosts.cluster_id(other)
    emptied.shell("systemctl stop bessemer-api && rm -r /var/lib/bessemer/api && systemctl start bessemer-api")

    def exit_of_member() -> str:
        found = emptied.unit("api"), emptied.unit("api", "ExecMainStatus")
        check_equal(found, ("failed", CANNOT_SERVE), "state and exit status of the emptied member")
        return emptied.unit("api", "ExecMainExitTimestampMonotonic")

    first_exit = eventually(exit_of_member)
    # Longer than the unit's RestartSec.
    time.sleep(4)
    for host in rack.hosts:
        assert hosts.cluster_id(host) == cluster, f"cluster on {host}"
        assert len(host.query("node list")) == len(rack.servers), f"nodes on {host}"
    assert exit_of_member() == first_exit, "the emptied member was restarted"

    other.follow(guide.REMOVE_MEMBER, id=emptied.id)
    before = events.history(other)
    emptied.follow(guide.INIT)
    hosts.all_hosts_know_each_other(rack)
    assert events.history(emptied)[: len(before)] == before, "the history has changed"
