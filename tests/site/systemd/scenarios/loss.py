"""Each of a site's three hosts is lost and replaced, until none of the first ones is left."""

import time
from collections.abc import Callable

import guide
from checks import boot, credentials, events, hosts, machines
from host import Host
from lab import Lab, check_equal, eventually
from tests.testbed.checks import check

# The exit status of a member that must not be restarted.
CANNOT_SERVE = "78"
# Each runs during one of the three losses.
SLOW_CHECKS = (
    credentials.the_sealing_key_rotates,
    credentials.certificates_are_renewed,
    boot.a_new_dns_server_reaches_every_host,
)


def run(lab: Lab) -> None:
    with lab.step("set up three hosts and six machines"):
        first = lab.found(guide.INIT_RANGE)
        machines.set_up(lab, 6)
        first.follow(guide.SET)
        valid, revoked = (first.follow(guide.ISSUE_TOKEN, name=name) for name in ("stays", "leaves"))
        first.follow(guide.REVOKE_TOKEN, name="leaves")
        lab.join()
        lab.join()
        hosts.all_hosts_know_each_other(lab)
    lab.verify(
        _an_emptied_first_host_founds_no_cluster,
        machines.the_pinned_image_has_two_copies,
        events.the_stream_has_three_replicas,
    )

    for host, slow_check in zip(list(lab.hosts), SLOW_CHECKS, strict=True):
        _lose(lab, host, slow_check)
        _replace(lab, host)

    with lab.step("the first host's tokens hold"):
        credentials.check_token(lab, valid, 200)
        credentials.check_token(lab, revoked, 401)
    lab.verify(
        machines.undeploy_erases_the_data,
        machines.the_pinned_image_deploys,
        events.the_stream_has_every_event,
        boot.every_host_leases_addresses,
        hosts.doctor_finds_nothing,
    )


def _lose(lab: Lab, host: Host, slow_check: Callable[[Lab], None]) -> None:
    with lab.step(f"lose the leader {host} while machines deploy"):
        host.shell(f"bessemer cluster transfer-leader {host.id}")
        with machines.deploying(lab):
            lab.lose(host)
    lab.verify(
        credentials.tokens_are_issued_and_revoked,
        slow_check,
        _the_authority_does_not_rotate,
        machines.a_new_upload_deploys,
        boot.every_host_leases_addresses,
        events.the_stream_has_every_event,
        machines.the_pinned_image_has_two_copies,
    )


def _replace(lab: Lab, lost: Host) -> None:
    survivor, identity = lab.hosts[0], credentials.admin_identity(lost)
    with lab.step(f"retire and replace {lost}"):
        # Retiring forgets the conductor too, which the other two hosts show.
        if lost.id == 2:
            survivor.follow(guide.FORGET_CONDUCTOR, id="host-2")
            for host in lab.hosts:
                check("host-2" not in [each["id"] for each in host.query("conductor list")], f"{host} lists host-2")
        survivor.follow(guide.RETIRE, id=lost.id)
        known = hosts.states(survivor)
        check_equal(known[lost.id], "retired", f"state of {lost}")
        credentials.check_refused(lab, identity)
        check(lab.join().id not in known, "the new host has the id of an earlier one")
        hosts.all_hosts_know_each_other(lab)

    def the_retired_host_returns_and_shuts_down(lab: Lab) -> None:
        lost.boot()
        try:
            eventually(hosts.check_shut_down, lost)
        finally:
            lost.cut_power()
        hosts.all_hosts_know_each_other(lab)

    lab.verify(the_retired_host_returns_and_shuts_down, events.the_stream_has_three_replicas)


def _the_authority_does_not_rotate(lab: Lab) -> None:
    before = [host.etc("ca.pem").read_text() for host in lab.hosts]
    lab.hosts[0].refusal(guide.ROTATE_AUTHORITY)
    check(before == [host.etc("ca.pem").read_text() for host in lab.hosts], "a refused rotation changed ca.pem")


def _an_emptied_first_host_founds_no_cluster(lab: Lab) -> None:
    emptied, other = lab.hosts[:2]
    cluster = hosts.cluster_id(other)
    emptied.shell("systemctl stop bessemer-api && rm -r /var/lib/bessemer/api && systemctl start bessemer-api")

    def exit_of_member() -> str:
        found = emptied.unit("api"), emptied.unit("api", "ExecMainStatus")
        check_equal(found, ("failed", CANNOT_SERVE), "state and exit status of the emptied member")
        return emptied.unit("api", "ExecMainExitTimestampMonotonic")

    first_exit = eventually(exit_of_member)
    # Longer than the unit's RestartSec.
    time.sleep(4)
    for host in lab.hosts:
        check_equal(hosts.cluster_id(host), cluster, f"cluster on {host}")
        check_equal(len(host.query("node list")), len(lab.servers), f"nodes on {host}")
    check(exit_of_member() == first_exit, "the emptied member was restarted")

    other.follow(guide.REMOVE_MEMBER, id=emptied.id)
    before = events.history(other)
    emptied.follow(guide.INIT)
    hosts.all_hosts_know_each_other(lab)
    check(events.history(emptied)[: len(before)] == before, "the history has changed")
