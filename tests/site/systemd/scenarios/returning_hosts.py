"""Two lost hosts, which are a quorum, return after a recovery and a rotation of the authority."""

import guide
import network
from checks import events, hosts, machines
from lab import Lab, check_equal, eventually
from tests.testbed.checks import check


def run(lab: Lab) -> None:
    with lab.step("set up three hosts that poll three BMCs every second"):
        first = lab.found(guide.INIT_RANGE)
        machines.set_up(lab, 3)
        first.follow(guide.SET)
        lab.join()
        lab.join()
        for host in lab.hosts:
            host.shell(r"printf '\n[power_sync]\ninterval_seconds = 1\n' >> /etc/bessemer/conductor.toml")
            host.shell("systemctl restart bessemer-conductor")
        hosts.all_hosts_know_each_other(lab)
        counts = hosts.node_counts(lab)
        survivor, *lost = sorted(counts, key=counts.__getitem__)
        with network.watch_bmcs() as clients:
            eventually(lambda: check(lost[-1].address in clients(), f"{lost[-1]} polls no BMC"))

    with lab.step("lose the two hosts with the most nodes, recover, and rotate the authority"):
        for host in lost:
            lab.lose(host)
        eventually(hosts.finding, survivor, "unknown", "no quorum")
        for command in guide.RECOVER, guide.ROTATE_AUTHORITY, guide.RELEASE:
            survivor.follow(command)

    with lab.step("both return at once, and shut down before they reach a BMC"), network.watch_bmcs() as clients:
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
        machines.the_pinned_image_deploys(lab)
        check_equal(clients(), {survivor.address}, "clients of the BMCs")
    lab.verify(hosts.all_hosts_know_each_other, events.the_stream_has_every_event)
