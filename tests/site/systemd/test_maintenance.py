"""A host reboots, its package is reinstalled, and the site moves to new addresses."""

import pytest

from . import guide
from .checks import boot, events, hosts, machines, monitoring
from .rack import Rack, check_equal, eventually

pytestmark = pytest.mark.full(shard=13)


def test_maintenance(rack: Rack) -> None:
    # Set up three hosts and two machines.
    first = rack.found(guide.INIT_RANGE)
    machines.set_up(rack, 2)
    first.follow(guide.SET)
    rack.join()
    rack.join()
    hosts.all_hosts_know_each_other(rack)
    rack.verify(
        events.the_stream_has_three_replicas,
        _the_leader_reboots,
        _a_reinstalled_package_starts_its_services,
        hosts.doctor_finds_nothing,
    )

    # Move to new addresses.
    _move(rack)
    rack.verify(
        monitoring.every_service_is_ready,
        boot.every_host_leases_addresses,
        machines.the_pinned_image_deploys,
        events.the_stream_has_three_replicas,
        events.the_stream_has_every_event,
        hosts.doctor_finds_nothing,
    )


def _the_leader_reboots(rack: Rack) -> None:
    before = hosts.node_counts(rack)
    other, _, host = sorted(before, key=before.__getitem__)
    host.shell(f"bessemer cluster transfer-leader {host.id}")
    with events.writing(other):
        host.follow(guide.PREPARE_REBOOT, id=host.id)
        assert int(other.query("cluster status")["status"]["leader_id"]) != host.id, f"{host} still leads"
        assert hosts.node_counts(rack)[host] == 0, f"nodes of {host}"
        message = other.refusal(guide.PREPARE_REBOOT, id=other.id)
        assert f"host {host.id}" in message, f"the refusal does not name the rebooting host: {message}"
        host.reboot()
        eventually(hosts.check_running, host)
        eventually(lambda: check_equal(hosts.node_counts(rack)[host], before[host], f"nodes of {host}"))


def _a_reinstalled_package_starts_its_services(rack: Rack) -> None:
    host, other = rack.hosts[:2]
    with events.writing(other):
        host.follow(guide.REMOVE)
        assert {host.unit(service) for service in hosts.SERVICES} == {"inactive"}, "units after the removal"
        rack.install(host, rack.inputs.package)
        eventually(hosts.check_running, host)
        hosts.all_members_vote(rack)


def _move(rack: Rack) -> None:
    first, second, third = rack.hosts
    # The host that moves first misses the last write.
    first.cut_power()
    written = [events.write(second)]
    before = events.history(second)
    second.cut_power()
    third.cut_power()
    for host in rack.hosts:
        host.renumber(next(rack.free_addresses))
        host.boot()
    for host in rack.hosts:
        host.follow(guide.MOVE, hosts=",".join(f"{each.id}={each}" for each in rack.hosts))
    hosts.all_hosts_know_each_other(rack)
    for host in rack.hosts:
        eventually(hosts.check_running, host)
        written.append(events.write(host))
        events.records(host, written)
        assert events.history(host)[: len(before)] == before, f"the history on {host} has changed"
    assert first.query("cluster holds") == [], "held nodes"
