"""Two lost hosts, which are a quorum, return after a recovery and a rotation of the authority."""

import pytest

from tests.testbed.checks import check

from . import guide, network
from .checks import events, hosts, machines
from .rack import Rack, eventually

pytestmark = pytest.mark.full(shard=14)


def test_returning_hosts(rack: Rack) -> None:
    # Set up three hosts that poll three BMCs every second.
    first = rack.found(guide.INIT_RANGE)
    machines.set_up(rack, 3)
    first.follow(guide.SET)
    rack.join()
    rack.join()
    for host in rack.hosts:
        host.shell(r"printf '\n[power_sync]\ninterval_seconds = 1\n' >> /etc/bessemer/conductor.toml")
        host.shell("systemctl restart bessemer-conductor")
    hosts.all_hosts_know_each_other(rack)
    counts = hosts.node_counts(rack)
    survivor, *lost = sorted(counts, key=counts.__getitem__)
    with network.watch_bmcs() as clients:
        eventually(lambda: check(lost[-1].address in clients(), f"{lost[-1]} polls no BMC"))

    # Lose the two hosts with the most nodes, recover, and rotate the authority.
    for host in lost:
        rack.lose(host)
    eventually(hosts.finding, survivor, "unknown", "no quorum")
    for command in guide.RECOVER, guide.ROTATE_AUTHORITY, guide.RELEASE:
        survivor.follow(command)

    # Both return at once, and shut down before they reach a BMC.
    with network.watch_bmcs() as clients:
        for host in lost:
            host.power_on()
        for host in lost:
            host.wait_for_boot()
        for host in lost:
            eventually(hosts.check_shut_down, host)
        lost[0].reboot()
        hosts.check_shut_down(lost[0])
        # The lost hosts may have had both copies.
        machines.upload(survivor, machines.GOLDEN)
        machines.the_pinned_image_deploys(rack)
        assert clients() == {survivor.address}, "clients of the BMCs"
    rack.verify(hosts.all_hosts_know_each_other, events.the_stream_has_every_event)
