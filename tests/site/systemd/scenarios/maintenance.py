"""A host reboots, its package is reinstalled, and the site moves to new addresses."""

import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import guide
from checks import boot, events, hosts, machines, monitoring
from host import Host
from lab import Lab, check_equal, eventually
from tests.testbed.checks import check


def run(lab: Lab) -> None:
    with lab.step("set up three hosts and two machines"):
        first = lab.found(guide.INIT_RANGE)
        machines.set_up(lab, 2)
        first.follow(guide.SET)
        lab.join()
        lab.join()
        hosts.all_hosts_know_each_other(lab)
    lab.verify(
        events.the_stream_has_three_replicas,
        _the_leader_reboots,
        _a_reinstalled_package_starts_its_services,
        hosts.doctor_finds_nothing,
    )

    with lab.step("move to new addresses"):
        _move(lab)
    lab.verify(
        monitoring.every_service_is_ready,
        boot.every_host_leases_addresses,
        machines.the_pinned_image_deploys,
        events.the_stream_has_three_replicas,
        events.the_stream_has_every_event,
        hosts.doctor_finds_nothing,
    )


def _the_leader_reboots(lab: Lab) -> None:
    before = hosts.node_counts(lab)
    other, _, host = sorted(before, key=before.__getitem__)
    host.shell(f"bessemer cluster transfer-leader {host.id}")
    with writing(other):
        host.follow(guide.PREPARE_REBOOT, id=host.id)
        check(int(other.query("cluster status")["status"]["leader_id"]) != host.id, f"{host} still leads")
        check_equal(hosts.node_counts(lab)[host], 0, f"nodes of {host}")
        message = other.refusal(guide.PREPARE_REBOOT, id=other.id)
        check(f"host {host.id}" in message, f"the refusal does not name the rebooting host: {message}")
        host.reboot()
        eventually(hosts.check_running, host)
        eventually(lambda: check_equal(hosts.node_counts(lab)[host], before[host], f"nodes of {host}"))


def _a_reinstalled_package_starts_its_services(lab: Lab) -> None:
    host, other = lab.hosts[:2]
    with writing(other):
        host.follow(guide.REMOVE)
        check_equal({host.unit(service) for service in hosts.SERVICES}, {"inactive"}, "units after the removal")
        lab.install(host, lab.inputs.package)
        eventually(hosts.check_running, host)
        hosts.all_members_vote(lab)


def _move(lab: Lab) -> None:
    first, second, third = lab.hosts
    # The host that moves first misses the last write.
    first.cut_power()
    written = [events.write(second)]
    before = events.history(second)
    second.cut_power()
    third.cut_power()
    for host in lab.hosts:
        host.renumber(next(lab.free_addresses))
        host.boot()
    for host in lab.hosts:
        host.follow(guide.MOVE, hosts=",".join(f"{each.id}={each}" for each in lab.hosts))
    hosts.all_hosts_know_each_other(lab)
    for host in lab.hosts:
        eventually(hosts.check_running, host)
        written.append(events.write(host))
        events.records(host, written)
        check(events.history(host)[: len(before)] == before, f"the history on {host} has changed")
    check_equal(first.query("cluster holds"), [], "held nodes")


@contextmanager
def writing(host: Host) -> Iterator[None]:
    """Writes in the background. No write may fail or be lost."""
    stop = threading.Event()

    def write() -> list[str]:
        written = [events.write(host)]
        while not stop.wait(0.5):
            written.append(events.write(host))
        return written

    with ThreadPoolExecutor() as pool:
        writer = pool.submit(write)
        try:
            yield
        finally:
            stop.set()
    events.records(host, writer.result())
