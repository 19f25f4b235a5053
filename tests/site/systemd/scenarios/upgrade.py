"""Three hosts of the last release are upgraded by one command, during deployments and writes."""

import guide
from checks import boot, events, hosts, machines, monitoring
from host import Host
from lab import Lab, check_equal
from tests.testbed.checks import check, check_contains

from .maintenance import writing

RESTARTED = ("api", "image-cache", "conductor")


def run(lab: Lab) -> None:
    with lab.step("set up three hosts with the last release"):
        first = lab.found(guide.INIT_PROXY, lab.new_host(lab.inputs.old_package))
        machines.set_up(lab, 2)
        for _ in range(2):
            lab.join(lab.new_host(lab.inputs.old_package))
        hosts.all_hosts_know_each_other(lab)
        events.the_stream_has_three_replicas(lab)
        before, processes = events.history(first), _processes(lab)

    with lab.step("the command refuses while a host has the old package"):
        *others, last = lab.hosts
        for host in others:
            install(lab, host)
        message = first.refusal(guide.UPGRADE)
        check_contains(message, f"host {last.id} at {last}", "the refusal")
        check(not any(f"host {it.id} at" in message for it in others), f"the refusal names other hosts: {message}")
        check_equal(_processes(lab), processes, "the services' processes")

    with lab.step("upgrade"):
        install(lab, last)
        with machines.deploying(lab), writing(last):
            upgrade(lab)
        check(events.history(first)[: len(before)] == before, "the history has changed")
        processes = _processes(lab)
        check_contains(last.follow(guide.UPGRADE), "already runs", "the output of a second upgrade")
        check_equal(_processes(lab), processes, "the services' processes")
    lab.verify(
        hosts.all_hosts_know_each_other,
        monitoring.every_service_is_ready,
        boot.every_host_is_a_boot_proxy,
        machines.the_pinned_image_deploys,
        events.the_stream_has_every_event,
        hosts.doctor_finds_nothing,
    )


def install(lab: Lab, host: Host) -> None:
    """The package restarts only the host manager."""
    member = host.unit("api", "MainPID")
    lab.install(host, lab.inputs.package)
    check_equal(host.unit("api", "MainPID"), member, "the member's process after the installation")
    check_equal((host.unit("host"), host.unit("host", "UnitFileState")), ("active", "enabled"), "the manager")


def upgrade(lab: Lab) -> None:
    host, before = lab.hosts[0], _processes(lab)
    host.follow(guide.UPGRADE)
    check(before.isdisjoint(_processes(lab)), "a service was not restarted")
    version = host.shell("bessemer --version").split()[-1]
    versions = [it.get("version") for it in host.query("cluster status")["versions"]["processes"]]
    check_equal(versions, [version] * len(before), "the versions")
    check_equal(len(list(host.path("/root").glob(f"before-{version}-*.backup"))), 1, "backups")
    hosts.all_members_vote(lab)


def _processes(lab: Lab) -> set[str]:
    return {host.unit(service, "InvocationID") for host in lab.hosts for service in RESTARTED}
