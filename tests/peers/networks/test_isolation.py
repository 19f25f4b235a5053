"""The tests for every network interface that separates tenants."""

import re
import shlex
import time

import pytest

from tests.cluster.model.machine import Running

from .fabric import FAILED, REFUSED
from .neutron import Neutron
from .switch import BLUE, CHASSIS_ID, PARKED, PROVISIONING, RED, RESCUING, SERVICE, Network
from .switch_service import SwitchService

pytestmark = [
    pytest.mark.full(shard=12),
    pytest.mark.parallel,
    pytest.mark.parametrize("backend", [Neutron, SwitchService]),
]


def test_tenants(fabric):
    """Two tenants deploy at once; then one machine is handed to the other tenant."""
    pairs = (a := fabric.enroll("a"), RED), (b := fabric.enroll("b"), BLUE)
    for machine, _ in pairs:
        fabric.begin("provide", machine)
    for machine, network in pairs:
        fabric.finish(machine, "available")
        fabric.expect_visited(machine, [PROVISIONING])
        fabric.expect_parked(machine)
        fabric.lease(machine, network)
    for machine, network in pairs:
        fabric.begin("deploy", machine, *fabric.image_options(network.zone))
    for machine, _ in pairs:
        fabric.finish(machine, "active")
    for machine, network in pairs:
        fabric.expect_tenant(machine, network)

    fabric.order("power reboot", a)
    fabric.expect_tenant(a, RED)

    fabric.order("undeploy", a)
    fabric.expect_parked(a)
    assert a.tenant() is None, "cleaning left the tenant's image"
    assert not fabric.network(a).get("vifs"), f"undeploy left VIFs attached: {fabric.network(a)}"
    fabric.lease(a, BLUE)
    fabric.order("deploy", a, *fabric.image_options("blue"))
    fabric.expect_tenant(a, BLUE, b)
    fabric.expect_tenant(b, BLUE, a)
    assert not b.power_cuts, "the other machine lost power"


def test_rescue(fabric):
    """Rescue on a service network of its own, unrescue, and undeploy from rescue, beside another tenant."""
    fabric.cluster.cli("cluster", "settings", fabric.backend.setting("rescuing_network", RESCUING))
    a, b = fabric.deployed("a", RED), fabric.deployed("b", BLUE)
    _rescue(fabric, a, RED)
    fabric.order("unrescue", a)
    fabric.expect_tenant(a, RED)
    _rescue(fabric, a, RED)
    fabric.order("undeploy", a)
    fabric.expect_parked(a)
    fabric.expect_tenant(b, BLUE)


def _rescue(fabric, machine, network):
    fabric.watch.forget(machine)
    machine.extra_zones = frozenset([network.zone])
    with machine.moved_live():
        fabric.order("rescue", machine, "--password-file=rescue-password")
    assert machine.running == Running.AGENT, f"the machine runs {machine.running.value}, not the rescue system"
    # The tenant can log in now, so the agent counts as the tenant's system.
    machine.zones, machine.extra_zones = machine.zones - {SERVICE}, frozenset()
    visited = fabric.watch.visited(machine)
    assert RESCUING in visited and PROVISIONING not in visited, f"the rescue system started on {visited}"
    fabric.expect_reach(machine, network)
    fabric.expect_probes(machine, [network])
    fabric.expect_settled(machine, "tenant")


def test_service(fabric):
    """Service with an agent returns to the tenant's network. An aborted one leaves the machine off and idle."""
    a = fabric.deployed("a", RED)
    wait_for_agent = '--service-steps=[{"interface": "deploy", "step": "wait"}]'
    fabric.order("service", a, wait_for_agent)
    fabric.expect_visited(a, [RED, PROVISIONING])
    fabric.expect_tenant(a, RED)

    a.stalls = True
    fabric.begin("service", a, wait_for_agent)
    fabric.cluster.wait_until(lambda: a.running == Running.STALLED, "the machine to boot its CD")
    fabric.order("abort", a)
    fabric.wait_for_move(a, PARKED)
    fabric.expect_parked(a)
    fabric.order("abort", a)
    fabric.expect_tenant(a, RED)


def test_fast_track(fabric):
    """One agent cleans and deploys. The next one stays on the service network only until it is powered off."""
    a = fabric.enroll("a", "--driver-info=fast_track=true")
    fabric.order("provide", a)
    fabric.lease(a, RED)
    fabric.order("deploy", a, *fabric.image_options("red"))
    assert a.starts == 2, f"the machine was started {a.starts} times, for one agent and one system"
    fabric.expect_tenant(a, RED)
    fabric.order("undeploy", a)
    assert a.running == Running.AGENT, "the agent was not kept"
    fabric.expect_probes(a, [PROVISIONING])
    fabric.order("power off", a)
    fabric.wait_for_move(a, PARKED)
    fabric.expect_parked(a)


def test_takeover(fabric):
    """The node's conductor is killed during a call to the switch: to the tenant's network, then away from it."""
    a = fabric.available("a")
    fabric.lease(a, RED)
    fabric.begin("deploy", a, *fabric.image_options("red"))
    victim = _kill_conductor_at(fabric, a, RED, "tenant")
    fabric.finish(a, "active")
    fabric.expect_tenant(a, RED)

    fabric.cluster.start_again(victim, fabric.cluster.programs)
    fabric.begin("rebuild", a)
    _kill_conductor_at(fabric, a, PROVISIONING, "provisioning")
    fabric.finish(a, "active")
    fabric.expect_tenant(a, RED)


def _kill_conductor_at(fabric, machine, network, move):
    conductor = str(fabric.status(machine)["conductor"])
    fabric.switch.wait_for_vlan(machine.switch_port, network)
    fabric.cluster.crash(conductor)
    fabric.say(f"killed {conductor}")
    assert fabric.network(machine).get("moving_to") == move, "the move had finished before the conductor was killed"
    fabric.expect_off(machine)
    return conductor


def test_outage(fabric):
    """The service is down when the image has been written. The machine stays off until the service is back."""
    a = _deploy_until_agent_boots(fabric)
    fabric.halt_backend()
    a.proceed()
    fabric.wait_for_network(a, lambda status: status.get("moving_to") == "tenant", "the move to the tenant's network")
    fabric.cluster.wait_until(lambda: a.running == Running.OFF, "the machine to be powered off")
    starts = a.starts
    # Whether this is refused or queued, it must not start the machine yet.
    fabric.cluster.run("bessemer", "node", "power", "on", a.name, env=fabric.cluster.client_env)
    time.sleep(5)
    assert a.starts == starts, "the machine was started while its port could not be moved"
    fabric.backend.launch()
    fabric.finish(a, "active")
    fabric.expect_tenant(a, RED)


def test_refusal(fabric):
    """The service denies the move away from the provisioning network. `power on` fails until it allows it again."""
    a = _deploy_until_agent_boots(fabric)
    fabric.backend.refuse_changes(True)
    a.proceed()
    fabric.finish(a, "deploy failed")
    assert a.tenant() == "red", "the deployment failed before the image was written"
    assert fabric.switch.vlans(a.switch_port) == {PROVISIONING.vlan}, "the port has moved despite the refusal"
    fabric.expect_off(a)
    starts = a.starts
    fabric.order("power on", a, status=FAILED)
    assert a.starts == starts, "the tenant's system was started on the provisioning network"
    assert fabric.network(a).get("error"), f"the node does not report the failed move: {fabric.network(a)}"

    fabric.backend.refuse_changes(False)
    fabric.order("power on", a)
    fabric.expect_reach(a, PARKED)
    fabric.expect_settled(a, "idle")


def _deploy_until_agent_boots(fabric):
    machine = fabric.available("a")
    fabric.lease(machine, RED)
    machine.stalls = True
    fabric.begin("deploy", machine, *fabric.image_options("red"))
    fabric.cluster.wait_until(lambda: machine.running == Running.STALLED, "the machine to boot its CD")
    return machine


def test_forbidden_vlan(fabric):
    """The tenant's VLAN is not on the service's allow list, for which Neutron reports `binding_failed`."""
    a = fabric.available("a")
    fabric.lease(a, Network("forbidden", 300, "red"))
    error = fabric.order("deploy", a, *fabric.image_options("red"), status=FAILED)
    assert "binding_failed" in error or "not allowed" in error, f"the error does not name the cause: {error}"
    assert a.tenant() == "red", "the deployment failed before the image was written"
    fabric.expect_off(a)
    fabric.wait_for_move(a, PARKED)
    fabric.expect_parked(a)
    fabric.order("power on", a)
    fabric.expect_reach(a, PARKED)


def test_cables(fabric):
    """Inspection fills the link from LLDP, and a moved cable stops a deployment before anything is written."""
    a = fabric.enroll("a", "--automated-clean=false", wired_to=PROVISIONING, has_link=False)
    first, second = a.switch_port, "port-spare"
    fabric.order("inspect", a)
    _expect_link(fabric, a, first)
    fabric.order("provide", a)
    fabric.lease(a, RED)

    # The spare port is on the switch's default VLAN, so the agent reaches the conductor from there.
    fabric.switch.move_cable(first, second, PROVISIONING)
    a.switch_port = second
    error = fabric.order("deploy", a, *fabric.image_options("red"), status=FAILED)
    status = fabric.status(a)
    assert status["failure_reason"] == "CABLE_MOVED", f"the deployment failed for another reason: {error}"
    assert not any(disk.take_change() for disk in a.disks.values()), "a disk was written"
    fabric.expect_off(a)
    _expect_link(fabric, a, first)
    fabric.switch.wait_for_vlan(first, PARKED)
    fabric.wait_for_network(a, lambda network: not network.get("moving_to"), "the move to finish")

    remedy = re.search(r"bessemer (port set .+)", status["last_error"])
    assert remedy, f"the error has no `bessemer port set` command: {status['last_error']}"
    fabric.cluster.cli(*shlex.split(remedy[1]))
    _expect_link(fabric, a, second)
    fabric.order("deploy", a, *fabric.image_options("red"))
    fabric.expect_tenant(a, RED)
    fabric.switch.wait_for_vlan(first, PARKED)
    fabric.wait_for_network(a, lambda network: not network.get("moving_to"), "the move to finish")


def _expect_link(fabric, machine, port):
    link = fabric.cluster.rest("GET", f"/v1/nodes/{machine.name}/ports/detail")["ports"][0]["local_link_connection"]
    assert (link.get("switch_id"), link.get("port_id")) == (CHASSIS_ID, port), f"the link is {link}, not {port}"


def test_shared_port(fabric):
    """A node whose link names another tenant's switch port, or none, is not deployed and disturbs nobody."""
    a = fabric.deployed("a", RED)
    b = fabric.enroll("b", "--automated-clean=false", has_link=False)
    fabric.order("provide", b)
    _expect_stopped(fabric, b, "NETWORK_NOT_CONFIGURED")
    fabric.set_link(b.board.mac, a.switch_port)
    fabric.lease(b, BLUE)
    _expect_stopped(fabric, b, "SWITCH_PORT_SHARED")
    fabric.expect_visited(a, [RED])
    fabric.expect_tenant(a, RED)

    fabric.set_link(b.board.mac, b.switch_port)
    fabric.order("deploy", b, *fabric.image_options("blue"))
    fabric.expect_tenant(b, BLUE)
    fabric.expect_tenant(a, RED)


def _expect_stopped(fabric, machine, reason):
    code, text = fabric.attempt("deploy", machine, *fabric.image_options("blue"))
    assert code in (FAILED, REFUSED), f"the deployment exited with {code}: {text}"
    assert reason in text or fabric.status(machine).get("failure_reason") == reason, f"not {reason}: {text}"
    assert machine.starts == 0, "the machine was started"
