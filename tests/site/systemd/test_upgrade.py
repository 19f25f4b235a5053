"""Three hosts of the last release are upgraded by one command, during deployments and writes."""

import pytest

from tests.release.compat.harness.releases import NEWEST

from . import guide
from .checks import boot, events, hosts, machines, monitoring
from .host import Host
from .rack import Rack

# The time includes the build of the release.
pytestmark = [pytest.mark.full(shard=14), pytest.mark.timeout(3600)]

RESTARTED = ("api", "image-cache", "conductor")


@pytest.mark.parametrize("rack", [NEWEST], indirect=True)
def test_upgrade(rack: Rack) -> None:
    # Set up three hosts with the last release.
    first = rack.found(guide.INIT_PROXY, rack.new_host(rack.inputs.old_package))
    machines.set_up(rack, 2)
    for _ in range(2):
        rack.join(rack.new_host(rack.inputs.old_package))
    hosts.all_hosts_know_each_other(rack)
    events.the_stream_has_three_replicas(rack)
    before, processes = events.history(first), _processes(rack)

    # The command refuses while a host has the old package.
    *others, last = rack.hosts
    for host in others:
        install(rack, host)
    message = first.refusal(guide.UPGRADE)
    assert f"host {last.id} at {last}" in message, "the refusal"
    assert not any(f"host {it.id} at" in message for it in others), f"the refusal names other hosts: {message}"
    assert _processes(rack) == processes, "the services' processes"

    # Upgrade.
    install(rack, last)
    with machines.deploying(rack), events.writing(last):
        upgrade(rack)
    assert events.history(first)[: len(before)] == before, "the history has changed"
    processes = _processes(rack)
    assert "already runs" in last.follow(guide.UPGRADE), "the output of a second upgrade"
    assert _processes(rack) == processes, "the services' processes"
    rack.verify(
        hosts.all_hosts_know_each_other,
        monitoring.every_service_is_ready,
        boot.every_host_is_a_boot_proxy,
        machines.the_pinned_image_deploys,
        events.the_stream_has_every_event,
        hosts.doctor_finds_nothing,
    )


def install(rack: Rack, host: Host) -> None:
    """The package restarts only the host manager."""
    member = host.unit("api", "MainPID")
    rack.install(host, rack.inputs.package)
    assert host.unit("api", "MainPID") == member, "the member's process after the installation"
    assert (host.unit("host"), host.unit("host", "UnitFileState")) == ("active", "enabled"), "the manager"


def upgrade(rack: Rack) -> None:
    host, before = rack.hosts[0], _processes(rack)
    host.follow(guide.UPGRADE)
    assert before.isdisjoint(_processes(rack)), "a service was not restarted"
    version = host.shell("bessemer --version").split()[-1]
    versions = [it.get("version") for it in host.query("cluster status")["versions"]["processes"]]
    assert versions == [version] * len(before), "the versions"
    assert len(list(host.path("/root").glob(f"before-{version}-*.backup"))) == 1, "backups"
    hosts.all_members_vote(rack)


def _processes(rack: Rack) -> set[str]:
    return {host.unit(service, "InvocationID") for host in rack.hosts for service in RESTARTED}
