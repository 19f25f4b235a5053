"""A site grows to three hosts, and gets its routine maintenance."""

import pytest

from . import guide
from .checks import boot, credentials, events, hosts, machines, monitoring
from .rack import Rack, eventually

pytestmark = pytest.mark.full(shard=13)


def test_day_two(rack: Rack) -> None:
    # Set up one host and three machines.
    first = rack.new_host()
    hosts.check_installation_started_nothing(first)
    rack.found(guide.INIT_RANGE, first)
    monitoring.start_prometheus(first)
    machines.set_up(rack, 3)
    rack.verify(events.the_stream_has_every_event, boot.every_host_leases_addresses)

    # Grow to three hosts.
    second, third = rack.new_host(), rack.new_host()
    token = first.follow(guide.JOIN_TOKEN)
    second.follow(guide.JOIN, token=token)
    rack.hosts.append(second)
    hosts.check_join_tokens_are_refused(rack, third, token)
    rack.join(third)
    hosts.all_hosts_know_each_other(rack)
    rack.verify(
        monitoring.every_service_is_ready,
        boot.every_host_leases_addresses,
        events.the_stream_has_three_replicas,
        events.subscribers_need_the_password_and_cannot_write,
        monitoring.a_full_disk_is_reported,
        boot.a_new_dns_server_reaches_every_host,
        boot.doctor_notices_that_dnsmasq_fails,
        machines.the_erasure_setting_holds_under_every_leader,
        credentials.tokens_are_issued_and_revoked,
        credentials.the_sealing_key_rotates,
        credentials.certificates_are_renewed,
        credentials.the_authority_rotates,
        machines.a_new_upload_deploys,
        events.the_stream_has_every_event,
        monitoring.prometheus_scrapes_every_service,
        _the_site_returns_after_a_power_cut,
        machines.the_pinned_image_has_two_copies,
        events.the_stream_has_three_replicas,
        hosts.doctor_finds_nothing,
        _a_running_host_retires,
        machines.the_pinned_image_deploys,
        events.the_stream_has_every_event,
    )


def _the_site_returns_after_a_power_cut(rack: Rack) -> None:
    for host in rack.hosts:
        host.cut_power()
    for host in rack.hosts:
        host.boot()
    for host in rack.hosts:
        eventually(hosts.check_running, host)
    hosts.all_hosts_know_each_other(rack)


def _a_running_host_retires(rack: Rack) -> None:
    rack.join()
    retired = rack.hosts.pop(0)
    identity = credentials.admin_identity(retired)
    rack.hosts[0].follow(guide.RETIRE, id=retired.id)
    eventually(hosts.check_shut_down, retired)
    credentials.check_refused(rack, identity)
    hosts.all_hosts_know_each_other(rack)
    boot.every_host_leases_addresses(rack)
