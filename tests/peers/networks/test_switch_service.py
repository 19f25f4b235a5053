"""The tests for the network interface `ironic-networking` alone, and the control of the leak detection."""

import time

import pytest

from .fabric import REFUSED
from .switch import BLUE, PARKED, PROVISIONING, RED, RED_BACKUP, RED_STORAGE
from .switch_service import SwitchService

pytestmark = [pytest.mark.full(shard=12), pytest.mark.parallel, pytest.mark.parametrize("backend", [SwitchService])]


def test_trunk(fabric):
    """A trunk keeps none of its old VLANs when it is edited, removed, or handed to another tenant."""
    a = fabric.available("a")
    fabric.cluster.cli("node", "set", a.name, "--lessee=red")
    _set_switchport(fabric, a, _trunk(RED, RED_STORAGE))
    fabric.order("deploy", a, *fabric.image_options("red"))
    fabric.expect_reach(a, RED)
    fabric.expect_probes(a, [RED, RED_STORAGE])

    _edit_live(fabric, a, _trunk(RED, RED_BACKUP), RED, RED_BACKUP)
    _edit_live(fabric, a, "", PARKED)
    _edit_live(fabric, a, _trunk(RED_BACKUP, RED_STORAGE), RED_BACKUP, RED_STORAGE)
    assert not a.power_cuts, "an edit powered the machine off"

    fabric.order("undeploy", a)
    fabric.expect_parked(a)
    fabric.lease(a, BLUE)
    fabric.order("deploy", a, *fabric.image_options("blue"))
    fabric.expect_tenant(a, BLUE)


def test_vlan_ownership(fabric):
    """No tenant is deployed to a service VLAN, to another project's VLAN, or to the last tenant's by oversight."""
    a, b = fabric.deployed("a", RED), fabric.available("b")
    fabric.cluster.cli("node", "set", b.name, "--lessee=blue")
    for network in PROVISIONING, PARKED, RED:
        for setting in f"access/native_vlan={network.vlan}", _trunk(BLUE, network):
            _set_switchport(fabric, b, setting)
            error = fabric.order("deploy", b, *fabric.image_options("blue"), status=REFUSED)
            assert str(network.vlan) in error, f"the error does not name the VLAN: {error}"
    assert b.starts == 0, "the machine was started"

    fabric.order("undeploy", a)
    fabric.cluster.cli("node", "set", a.name, "--lessee=blue")
    fabric.order("deploy", a, *fabric.image_options("blue"), status=REFUSED)
    fabric.expect_parked(a)


def test_control(fabric):
    """With the interface `noop`, both the ping and the watch find the tenant on the provisioning network."""
    a = fabric.enroll("a", "--network-interface=noop", "--automated-clean=false", wired_to=PROVISIONING)
    fabric.order("provide", a)
    fabric.begin("deploy", a, *fabric.image_options("red"))
    fabric.finish(a, "active")
    assert a.ping([PROVISIONING.gateway, fabric.cluster.host], seconds=15) == {
        PROVISIONING.gateway,
        fabric.cluster.host,
    }, "no ping arrives"
    fabric.cluster.wait_until(
        lambda: any("(red) reached the provisioning" in leak for leak in fabric.watch.take_leaks()), "a leak"
    )
    with a.lock:
        a.power_off()
    time.sleep(1)
    fabric.watch.take_leaks()


def _edit_live(fabric, machine, setting, native, *tagged):
    fabric.say(f"set the switchport to `{setting}`")
    with machine.moved_live():
        _set_switchport(fabric, machine, setting)
        fabric.wait_for_move(machine, native, *tagged)
    fabric.expect_reach(machine, native)
    fabric.expect_probes(machine, [native, *tagged])
    fabric.expect_settled(machine, "tenant")


def _set_switchport(fabric, machine, setting):
    fabric.cluster.cli("port", "set", machine.board.mac, f"--switchport={setting}")


def _trunk(native, tagged):
    return f"trunk/native_vlan={native.vlan}/allowed_vlans={tagged.vlan}"
