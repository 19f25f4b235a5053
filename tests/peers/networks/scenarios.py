"""The scenarios for every network interface that separates tenants."""

import re
import shlex
import time

from model.machine import Running
from tests.testbed.checks import check

from .lab import FAILED, REFUSED, Lab
from .machine import WiredMachine
from .switch import BLUE, CHASSIS_ID, PARKED, PROVISIONING, RED, RESCUING, SERVICE, Network


def tenants(lab: Lab) -> None:
    """Two tenants deploy at once; then one machine is handed to the other tenant."""
    pairs = (a := lab.enroll("a"), RED), (b := lab.enroll("b"), BLUE)
    for machine, _ in pairs:
        lab.begin("provide", machine)
    for machine, network in pairs:
        lab.finish(machine, "available")
        lab.expect_visited(machine, [PROVISIONING])
        lab.expect_parked(machine)
        lab.lease(machine, network)
    for machine, network in pairs:
        lab.begin("deploy", machine, *lab.image_options(network.zone))
    for machine, _ in pairs:
        lab.finish(machine, "active")
    for machine, network in pairs:
        lab.expect_tenant(machine, network)

    lab.order("power reboot", a)
    lab.expect_tenant(a, RED)

    lab.order("undeploy", a)
    lab.expect_parked(a)
    check(a.tenant() is None, "cleaning left the tenant's image")
    check(not lab.network(a).get("vifs"), f"undeploy left VIFs attached: {lab.network(a)}")
    lab.lease(a, BLUE)
    lab.order("deploy", a, *lab.image_options("blue"))
    lab.expect_tenant(a, BLUE, b)
    lab.expect_tenant(b, BLUE, a)
    check(not b.power_cuts, "the other machine lost power")


def rescue(lab: Lab) -> None:
    """Rescue on a service network of its own, unrescue, and undeploy from rescue, beside another tenant."""
    lab.cli("cluster", "settings", lab.backend.setting("rescuing_network", RESCUING))
    a, b = lab.deployed("a", RED), lab.deployed("b", BLUE)
    _rescue(lab, a, RED)
    lab.order("unrescue", a)
    lab.expect_tenant(a, RED)
    _rescue(lab, a, RED)
    lab.order("undeploy", a)
    lab.expect_parked(a)
    lab.expect_tenant(b, BLUE)


def _rescue(lab: Lab, machine: WiredMachine, network: Network) -> None:
    lab.watch.forget(machine)
    machine.extra_zones = frozenset([network.zone])
    with machine.moved_live():
        lab.order("rescue", machine, "--password-file=rescue-password")
    check(machine.running == Running.AGENT, f"the machine runs {machine.running.value}, not the rescue system")
    # The tenant can log in now, so the agent counts as the tenant's system.
    machine.zones, machine.extra_zones = machine.zones - {SERVICE}, frozenset()
    visited = lab.watch.visited(machine)
    check(RESCUING in visited and PROVISIONING not in visited, f"the rescue system started on {visited}")
    lab.expect_reach(machine, network)
    lab.expect_probes(machine, [network])
    lab.expect_settled(machine, "tenant")


def service(lab: Lab) -> None:
    """Service with an agent returns to the tenant's network. An aborted one leaves the machine off and idle."""
    a = lab.deployed("a", RED)
    wait_for_agent = '--service-steps=[{"interface": "deploy", "step": "wait"}]'
    lab.order("service", a, wait_for_agent)
    lab.expect_visited(a, [RED, PROVISIONING])
    lab.expect_tenant(a, RED)

    a.stalls = True
    lab.begin("service", a, wait_for_agent)
    lab.wait_until(lambda: a.running == Running.STALLED, "the machine to boot its CD")
    lab.order("abort", a)
    lab.wait_for_move(a, PARKED)
    lab.expect_parked(a)
    lab.order("abort", a)
    lab.expect_tenant(a, RED)


def fast_track(lab: Lab) -> None:
    """One agent cleans and deploys. The next one stays on the service network only until it is powered off."""
    a = lab.enroll("a", "--driver-info=fast_track=true")
    lab.order("provide", a)
    lab.lease(a, RED)
    lab.order("deploy", a, *lab.image_options("red"))
    check(a.starts == 2, f"the machine was started {a.starts} times, for one agent and one system")
    lab.expect_tenant(a, RED)
    lab.order("undeploy", a)
    check(a.running == Running.AGENT, "the agent was not kept")
    lab.expect_probes(a, [PROVISIONING])
    lab.order("power off", a)
    lab.wait_for_move(a, PARKED)
    lab.expect_parked(a)


def takeover(lab: Lab) -> None:
    """The node's conductor is killed during a call to the switch: to the tenant's network, then away from it."""
    a = lab.available("a")
    lab.lease(a, RED)
    lab.begin("deploy", a, *lab.image_options("red"))
    victim = _kill_conductor_at(lab, a, RED, "tenant")
    lab.finish(a, "active")
    lab.expect_tenant(a, RED)

    lab.start_again(victim, lab.programs)
    lab.begin("rebuild", a)
    _kill_conductor_at(lab, a, PROVISIONING, "provisioning")
    lab.finish(a, "active")
    lab.expect_tenant(a, RED)


def _kill_conductor_at(lab: Lab, machine: WiredMachine, network: Network, move: str) -> str:
    conductor = str(lab.status(machine)["conductor"])
    lab.switch.wait_for_vlan(machine.switch_port, network)
    lab.crash(conductor)
    lab.say(f"killed {conductor}")
    check(lab.network(machine).get("moving_to") == move, "the move had finished before the conductor was killed")
    lab.expect_off(machine)
    return conductor


def outage(lab: Lab) -> None:
    """The service is down when the image has been written. The machine stays off until the service is back."""
    a = _deploy_until_agent_boots(lab)
    lab.halt(lab.backend.name)
    a.proceed()
    lab.wait_for_network(a, lambda status: status.get("moving_to") == "tenant", "the move to the tenant's network")
    lab.wait_until(lambda: a.running == Running.OFF, "the machine to be powered off")
    starts = a.starts
    # Whether this is refused or queued, it must not start the machine yet.
    lab.run("bessemer", "node", "power", "on", a.name, env=lab.client_env)
    time.sleep(5)
    check(a.starts == starts, "the machine was started while its port could not be moved")
    lab.backend.launch()
    lab.finish(a, "active")
    lab.expect_tenant(a, RED)


def refusal(lab: Lab) -> None:
    """The service denies the move away from the provisioning network. `power on` fails until it allows it again."""
    a = _deploy_until_agent_boots(lab)
    lab.backend.refuse_changes(True)
    a.proceed()
    lab.finish(a, "deploy failed")
    check(a.tenant() == "red", "the deployment failed before the image was written")
    check(lab.switch.vlans(a.switch_port) == {PROVISIONING.vlan}, "the port has moved despite the refusal")
    lab.expect_off(a)
    starts = a.starts
    lab.order("power on", a, status=FAILED)
    check(a.starts == starts, "the tenant's system was started on the provisioning network")
    check(lab.network(a).get("error"), f"the node does not report the failed move: {lab.network(a)}")

    lab.backend.refuse_changes(False)
    lab.order("power on", a)
    lab.expect_reach(a, PARKED)
    lab.expect_settled(a, "idle")


def _deploy_until_agent_boots(lab: Lab) -> WiredMachine:
    machine = lab.available("a")
    lab.lease(machine, RED)
    machine.stalls = True
    lab.begin("deploy", machine, *lab.image_options("red"))
    lab.wait_until(lambda: machine.running == Running.STALLED, "the machine to boot its CD")
    return machine


def forbidden_vlan(lab: Lab) -> None:
    """The tenant's VLAN is not on the service's allow list, for which Neutron reports `binding_failed`."""
    a = lab.available("a")
    lab.lease(a, Network("forbidden", 300, "red"))
    error = lab.order("deploy", a, *lab.image_options("red"), status=FAILED)
    check("binding_failed" in error or "not allowed" in error, f"the error does not name the cause: {error}")
    check(a.tenant() == "red", "the deployment failed before the image was written")
    lab.expect_off(a)
    lab.wait_for_move(a, PARKED)
    lab.expect_parked(a)
    lab.order("power on", a)
    lab.expect_reach(a, PARKED)


def cables(lab: Lab) -> None:
    """Inspection fills the link from LLDP, and a moved cable stops a deployment before anything is written."""
    a = lab.enroll("a", "--automated-clean=false", wired_to=PROVISIONING, has_link=False)
    first, second = a.switch_port, "port-spare"
    lab.order("inspect", a)
    _expect_link(lab, a, first)
    lab.order("provide", a)
    lab.lease(a, RED)

    # The spare port is on the switch's default VLAN, so the agent reaches the conductor from there.
    lab.switch.move_cable(first, second, PROVISIONING)
    a.switch_port = second
    error = lab.order("deploy", a, *lab.image_options("red"), status=FAILED)
    status = lab.status(a)
    check(status["failure_reason"] == "CABLE_MOVED", f"the deployment failed for another reason: {error}")
    check(not any(disk.take_change() for disk in a.disks.values()), "a disk was written")
    lab.expect_off(a)
    _expect_link(lab, a, first)
    lab.switch.wait_for_vlan(first, PARKED)
    lab.wait_for_network(a, lambda network: not network.get("moving_to"), "the move to finish")

    remedy = re.search(r"bessemer (port set .+)", status["last_error"])
    assert remedy, f"the error has no `bessemer port set` command: {status['last_error']}"
    lab.cli(*shlex.split(remedy[1]))
    _expect_link(lab, a, second)
    lab.order("deploy", a, *lab.image_options("red"))
    lab.expect_tenant(a, RED)
    lab.switch.wait_for_vlan(first, PARKED)
    lab.wait_for_network(a, lambda network: not network.get("moving_to"), "the move to finish")


def _expect_link(lab: Lab, machine: WiredMachine, port: str) -> None:
    link = lab.rest("GET", f"/v1/nodes/{machine.name}/ports/detail")["ports"][0]["local_link_connection"]
    check((link.get("switch_id"), link.get("port_id")) == (CHASSIS_ID, port), f"the link is {link}, not {port}")


def shared_port(lab: Lab) -> None:
    """A node whose link names another tenant's switch port, or none, is not deployed and disturbs nobody."""
    a = lab.deployed("a", RED)
    b = lab.enroll("b", "--automated-clean=false", has_link=False)
    lab.order("provide", b)
    _expect_stopped(lab, b, "NETWORK_NOT_CONFIGURED")
    lab.set_link(b.board.mac, a.switch_port)
    lab.lease(b, BLUE)
    _expect_stopped(lab, b, "SWITCH_PORT_SHARED")
    lab.expect_visited(a, [RED])
    lab.expect_tenant(a, RED)

    lab.set_link(b.board.mac, b.switch_port)
    lab.order("deploy", b, *lab.image_options("blue"))
    lab.expect_tenant(b, BLUE)
    lab.expect_tenant(a, RED)


def _expect_stopped(lab: Lab, machine: WiredMachine, reason: str) -> None:
    code, text = lab.attempt("deploy", machine, *lab.image_options("blue"))
    check(code in (FAILED, REFUSED), f"the deployment exited with {code}: {text}")
    check(reason in text or lab.status(machine).get("failure_reason") == reason, f"not {reason}: {text}")
    check(machine.starts == 0, "the machine was started")


def control(lab: Lab) -> None:
    """With the interface `noop`, both the ping and the watch find the tenant on the provisioning network."""
    a = lab.enroll("a", "--network-interface=noop", "--automated-clean=false", wired_to=PROVISIONING)
    lab.order("provide", a)
    lab.begin("deploy", a, *lab.image_options("red"))
    lab.finish(a, "active")
    check(a.ping([PROVISIONING.gateway, lab.host], seconds=15) == {PROVISIONING.gateway, lab.host}, "no ping arrives")
    lab.wait_until(lambda: any("(red) reached the provisioning" in leak for leak in lab.watch.take_leaks()), "a leak")
    with a.lock:
        a.power_off()
    time.sleep(1)
    lab.watch.take_leaks()
