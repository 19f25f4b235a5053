"""Broken files, a full disk and wrong clocks. Once the cause is gone, the site needs no command."""

import time

import pytest

from . import guide
from .checks import events, hosts, machines
from .host import Host
from .rack import Rack, eventually

pytestmark = pytest.mark.full(shard=13)

# Longer than a certificate is valid.
DAYS_AHEAD = 400
TOLERANCE_SECONDS = 5


def test_faults(rack: Rack) -> None:
    # Set up three hosts and a machine.
    first, *others = (rack.new_host() for _ in range(3))
    for host in first, *others:
        host.install_clock()
    rack.found(guide.INIT, first)
    machines.set_up(rack, 1)
    first.follow(guide.SET)
    for host in others:
        rack.join(host)
    hosts.all_hosts_know_each_other(rack)
    rack.verify(_doctor_names_unusable_files, events.the_stream_has_three_replicas)
    for fault in _the_disk_of_the_stream_leader_fills, _one_clock_is_ahead, _all_clocks_are_ahead:
        rack.verify(
            fault,
            _events_have_the_true_time,
            events.the_stream_has_every_event,
            events.the_stream_has_three_replicas,
            hosts.doctor_finds_nothing,
        )
    rack.verify(machines.the_pinned_image_deploys)


def _doctor_names_unusable_files(rack: Rack) -> None:
    first, second, third = rack.hosts
    # The manager itself can read both, because it runs as root.
    unreadable, misspelt = second.etc("conductor.toml"), third.etc("api.toml")
    mode, text = unreadable.stat().st_mode, misspelt.read_text()
    about_misspelt = f"host {third.id}, api.toml: "
    unreadable.chmod(0)
    misspelt.write_text(f"{text}\n[rate_limits]\nmisspelt = 1\n")
    try:
        eventually(hosts.finding, first, "problem", f"{about_misspelt}.*misspelt")
        eventually(hosts.finding, first, "problem", f"host {second.id}, conductor.toml: .*Permission denied")
        misspelt.write_text(f"{text}\n[unclosed\n")
        eventually(hosts.finding, first, "problem", f"{about_misspelt}.*line {len(text.splitlines()) + 2}")
    finally:
        unreadable.chmod(mode)
        misspelt.write_text(text)
    hosts.doctor_finds_nothing(rack)


def _the_disk_of_the_stream_leader_fills(rack: Rack) -> None:
    full = events.stream_leader(rack)
    others = [host for host in rack.hosts if host is not full]
    full.shell(f"bessemer cluster transfer-leader {full.id}")
    with full.full_disk():
        written = [events.write(others[0]) for _ in range(25)]
        eventually(hosts.finding, others[0], "problem", f"host {full.id}, .*disk")
        for host in others:
            eventually(events.check_stream, host)
    eventually(events.records, full, written)


def _one_clock_is_ahead(rack: Rack) -> None:
    wrong, other = rack.hosts[:2]
    wrong.shell(f"bessemer cluster transfer-leader {wrong.id}")
    wrong.set_clock(DAYS_AHEAD)
    try:
        eventually(hosts.finding, other, "warning", f"the clock of host {wrong.id} is .* ahead")
        for host in rack.hosts:
            _check_time(host, 0)
    finally:
        wrong.set_clock(0)


def _all_clocks_are_ahead(rack: Rack) -> None:
    for host in rack.hosts:
        host.set_clock(DAYS_AHEAD)
    try:
        for host in rack.hosts:
            eventually(_check_time, host, DAYS_AHEAD)
    finally:
        for host in rack.hosts:
            host.set_clock(0)


def _events_have_the_true_time(rack: Rack) -> None:
    for host in rack.hosts:
        eventually(_check_time, host, 0)
    rack.hosts[0].shell("bessemer event verify")


def _check_time(host: Host, days_ahead: int) -> None:
    start = time.time()
    (record,) = events.records(host, [events.write(host)])
    at = record["at"] / 1e6 - days_ahead * 86400
    is_right = start - TOLERANCE_SECONDS < at < time.time() + TOLERANCE_SECONDS
    assert is_right, f"the time of a write on {host} is off by {at - start:.0f} s"
