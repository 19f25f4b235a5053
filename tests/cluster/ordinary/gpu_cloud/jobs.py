"""Each order works at the first attempt, unless the job expects a refusal."""

import json
from collections.abc import Callable

from tests.testbed.checks import check, check_contains
from tests.testbed.redfish import Json

from ..shared_site.user import refused
from .scene import Rack
from .server import GpuServer

JOBS: list[Callable[[Rack], None]] = []
GATEWAY, DNS = "10.1.0.1", "10.1.0.53"
BURN_IN = '--plugin-steps=[{"step": "gpu_burn"}]'


def job(steps: Callable[[Rack], None]) -> Callable[[Rack], None]:
    JOBS.append(steps)
    return steps


def bios_runbook(r: Rack, setting: str, *servers: GpuServer) -> str:
    """Creates a runbook that turns a setting on, and returns the option that names it."""
    name = f"CUSTOM_{setting}_{r.staff}".upper()
    steps = [{"step": "bios.apply_configuration", "args": {"settings": [{"name": setting, "value": "On"}]}}]
    r.cluster.cli("runbook", "create", name, f"--steps={json.dumps(steps)}")
    r.staff.cli("node set", *servers, f"--trait={name}")
    return f"--runbook={name}"


def is_member(server: GpuServer, name: str, address: str) -> None:
    """Its config drive has this host name, and this address on its card."""
    drive = server.config_drive()
    meta, network = (json.loads(drive[f"openstack/latest/{it}_data.json"]) for it in ("meta", "network"))
    (link,), (subnet,) = network["links"], network["networks"]
    found = [meta["hostname"], link["ethernet_mac_address"], subnet["link"], subnet["ip_address"], subnet["netmask"]]
    found += [route["gateway"] for route in subnet["routes"]] + [it["address"] for it in network["services"]]
    expected = [name, server.mac, link["id"], address, "255.255.255.0", GATEWAY, DNS]
    check(found == expected, f"the config drive of {server} has {found}, not {expected}")


@job
def lost_parts_stay_off_offer_until_repaired(r: Rack) -> None:
    intact, gpu, memory = r.offer(3)
    r.staff.deploy(intact, gpu, memory)
    gpu.install_parts(gpus=7)
    memory.install_parts(memory_gib=1920)
    r.staff.order("undeploy", intact, gpu, memory)
    for server in r.servers:
        server.is_clean()
    r.has_alerts(intact)
    r.has_alerts(memory, parts="1920 GiB of its 2048 GiB")
    check_contains(r.staff.cli("node show", gpu), "7 of its 8 GPUs", "`node show`")
    r.sells_only(intact)

    gpu.install_parts(gpus=8)
    r.staff.order("manage", gpu, memory)
    r.staff.order("provide", gpu, memory)
    r.has_alerts(gpu)
    r.sells_only(gpu)
    counted = [event["data"]["parts"]["gpus"] for event in r.events(gpu, "node.fitness_checked")]
    check(counted == [{"10de:2330": count} for count in (8, 7, 8)], f"the cleanings have recorded {counted}")


@job
def bios_setting_that_takes_memory_is_no_fault(r: Rack) -> None:
    (server,) = r.offer(1)
    runbook = bios_runbook(r, "MemoryMirroring", server)
    r.staff.order("manage", server)
    r.staff.order("clean", server, runbook)
    r.staff.order("provide", server)
    sizes = [event["data"]["parts"]["memory_bytes"] >> 30 for event in r.events(server, "node.fitness_checked")]
    check((sizes[0], sizes[-1]) == (2048, 1024), f"the cleanings have recorded {sizes} GiB")
    check(not r.events(server, "node.alert_raised"), "the history has an alert")
    r.sells_only(server)


@job
def critical_bmc_keeps_a_returned_server_off_offer(r: Rack) -> None:
    host, tray = r.offer(2)
    r.staff.deploy(host, tray)
    r.counts(leased=2)
    host.host_fault, tray.faulty_gpu = "Uncorrectable ECC error in DIMM A1", "GPU_SXM_3"
    r.staff.order("undeploy", host, tray)
    for server, cause in (host, host.host_fault), (tray, tray.faulty_gpu):
        server.is_clean()
        r.has_alerts(server, bmc=f"Critical: {cause}$")
        health = r.events(server, "node.fitness_checked")[-1]["data"]["health"]
        check(health.lower() == "critical", f"the cleaning of {server} has read the health {health}")
    r.counts(unfit=2)
    r.sells_only()

    # One is read on request, and the other by its next cleaning.
    host.host_fault = tray.faulty_gpu = ""
    r.staff.cli("node health", host)
    r.cluster.wait_until(lambda: not r.status(host).get("alerts"), "the alert to end")
    r.counts(free=1, unfit=1)
    r.staff.order("manage", tray)
    r.staff.order("provide", tray)
    r.sells_only(host, tray)


@job
def monitor_and_lessee_raise_alerts(r: Rack) -> None:
    (server,) = r.offer(1)
    r.allocate(1, f"--owner={r.red}")
    r.red.deploy(server)
    starts = server.starts
    r.staff.cli("node alert", server, "--source=dcgm", "Xid 79 on GPU 3")
    r.red.cli("node alert", server, "--source=tenant", "NCCL hangs")
    with refused("another source than `tenant`"):
        r.red.cli("node alert", server, "--source=dcgm", "--clear")
    r.has_alerts(server, dcgm="^Xid 79 on GPU 3$", tenant="^NCCL hangs$")
    r.counts(unfit=1)
    server.runs(r.red.system)
    check(server.starts == starts, "an alert has restarted the system")

    r.red.order("undeploy", server)
    server.is_clean()
    r.staff.cli("node alert", server, "--source=dcgm", "--clear")
    r.has_alerts(server, tenant="^NCCL hangs$")
    r.sells_only()
    r.staff.cli("node alert", server, "--source=tenant", "--clear")
    r.staff.cli("node alert", server, "--source=dcgm", "--severity=warning", "a row is remapped")
    r.counts(free=1)
    r.sells_only(server)


@job
def failed_burn_in_stays_off_offer_through_apply(r: Rack) -> None:
    (bad,) = r.deliver(1)
    bad.burn_in_error = "GPU 3: 14 ECC errors"
    r.apply()
    r.staff.order("manage", bad)
    with refused(bad.burn_in_error):
        r.staff.order("clean", bad, BURN_IN)
    starts, (new,) = bad.starts, r.deliver(1)
    check_contains(r.apply(), f"{bad} is not offered", "the output of `apply`")
    check(bad.starts == starts, "`apply` has started the failed server")
    r.has_alerts(bad, test_gpu_burn=bad.burn_in_error)
    r.sells_only(new)

    bad.power_off()
    bad.burn_in_error = ""
    r.staff.cli("node maintenance off", bad)
    r.staff.order("manage", bad)
    r.staff.order("clean", bad, BURN_IN)
    r.has_alerts(bad)
    r.staff.order("provide", bad)
    r.sells_only(bad)


@job
def rack_with_a_free_server_is_retired(r: Rack) -> None:
    free, used = r.offer(2)
    r.staff.deploy(used)
    starts = used.starts
    r.staff.cli("node set", f"--select=extra.rack={r.resource_class}", "--retired=true")
    r.sells_only()
    used.runs(r.staff.system)
    check(used.starts == starts, "the retirement has restarted the system")
    r.staff.order("undeploy", used)
    used.is_clean()
    r.apply()
    r.counts(other=2)
    r.sells_only()


@job
def inspection_rule_counts_gpus(r: Rack) -> None:
    complete, short = r.deliver(2)
    short.install_parts(gpus=7)
    r.apply()
    gpus = {"field": "inventory.details.pci_devices", "multiple": "count", "filter": {"kind": "gpu"}}
    conditions = [{"field": "node.extra.rack", "op": "eq", "value": r.resource_class}, gpus | {"op": "lt", "value": 8}]
    actions = [{"op": "fail", "value": "not as ordered"}]
    rule = f"--conditions={json.dumps(conditions)}", f"--actions={json.dumps(actions)}"
    r.cluster.cli("inspection-rule", "create", r.resource_class, *rule)
    r.staff.order("manage", complete, short)
    r.staff.order("inspect", complete)
    with refused("not as ordered"):
        r.staff.order("inspect", short)
    r.staff.order("provide", complete)
    r.apply()
    r.sells_only(complete)


@job
def group_is_sold_grown_repaired_and_returned(r: Rack) -> None:
    red, group = r.red, f"{r.red}-train"
    r.offer(4)
    network = "--addresses=10.1.0.10-99/24", f"--gateway={GATEWAY}", f"--dns={DNS}"
    r.allocate(2, f"--name={group}", f"--owner={red}", *network)

    def deploy(count: int) -> list[GpuServer]:
        """Deploys the members that lack a system. The others must keep running."""
        running = {server: server.starts for server in r.servers if server.booted}
        red.order("deploy", f"--select=group={group}" + ",state=available" * bool(running), *red.system.image_options)
        members = dict(sorted(r.members(red).items()))
        check(len(members) == count, f"the group has the members {list(members)}")
        for number, (name, server) in enumerate(members.items()):
            server.runs(red.system)
            is_member(server, name, f"10.1.0.{10 + number}")
        check(all(server.starts == starts for server, starts in running.items()), "a running system was restarted")
        return list(members.values())

    _, broken = deploy(2)
    r.counts(leased=2, free=2)
    r.staff.cli("allocation create", f"--group={group}", "--count=1")
    deploy(3)
    r.staff.cli("allocation replace", sorted(r.members(red))[1], "--reason=GPU 5 fell off the bus")
    r.has_alerts(broken, replaced="GPU 5 fell off the bus")
    broken.runs(red.system)
    red.order("undeploy", broken)
    broken.is_clean()
    members = deploy(3)
    check(broken not in members, "the member has not moved")

    red.order("undeploy", f"--select=group={group}")
    check(not red.ask("node list") and not red.ask("allocation list"), "red keeps a node or an allocation")
    for server in r.servers:
        server.is_clean()
        events = r.events(server, "node.lease_started", "node.lease_ended")
        leases = [(event["type"], event["data"]["project"]) for event in events]
        check(leases == [("node.lease_started", red.name), ("node.lease_ended", red.name)], f"{server} has {leases}")
    r.sells_only(*members)


@job
def lessee_releases_its_turn_in_a_rollout(r: Rack) -> None:
    red, group = r.red, f"{r.red}-train"
    first, second = r.offer(2)
    r.allocate(2, f"--name={group}", f"--owner={red}")
    red.order("deploy", f"--select=group={group}", *red.system.image_options)
    rollout = bios_runbook(r, "Sriov", first, second), "--wait-for-release"
    starts = first.starts

    def turn(server: GpuServer) -> Json:
        return dict(r.status(server, red).get("rollout") or {})

    def is_updated(server: GpuServer) -> None:
        r.cluster.wait_until(lambda: not turn(server), f"the turn of {server} to end")
        check(server.bios["Sriov"] == "On", f"{server} lacks the setting")
        server.runs(red.system)

    r.staff.cli("rollout apply", first, f"--name={group}", *rollout)
    r.cluster.wait_until(lambda: turn(first).get("state") == "waiting", "red to see its turn")
    with refused(f"no node `{first}`"):
        r.blue.cli("rollout release", group, first)
    # The other server's wait ends by itself. Meanwhile the first must stay untouched.
    r.staff.cli("rollout apply", second, *rollout, "--release-within=2s")
    is_updated(second)
    check((first.starts, first.pending_bios) == (starts, {}), "the turn has started without a release")
    red.cli("rollout release", turn(first)["name"], first)
    is_updated(first)
