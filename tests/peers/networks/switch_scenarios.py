"""The scenarios for the network interface `ironic-networking` alone."""

from tests.testbed.checks import check

from .lab import REFUSED, Lab
from .machine import WiredMachine
from .switch import BLUE, PARKED, PROVISIONING, RED, RED_BACKUP, RED_STORAGE, Network


def trunk(lab: Lab) -> None:
    """A trunk keeps none of its old VLANs when it is edited, removed, or handed to another tenant."""
    a = lab.available("a")
    lab.cli("node", "set", a.name, "--lessee=red")
    _set_switchport(lab, a, _trunk(RED, RED_STORAGE))
    lab.order("deploy", a, *lab.image_options("red"))
    lab.expect_reach(a, RED)
    lab.expect_probes(a, [RED, RED_STORAGE])

    _edit_live(lab, a, _trunk(RED, RED_BACKUP), RED, RED_BACKUP)
    _edit_live(lab, a, "", PARKED)
    _edit_live(lab, a, _trunk(RED_BACKUP, RED_STORAGE), RED_BACKUP, RED_STORAGE)
    check(not a.power_cuts, "an edit powered the machine off")

    lab.order("undeploy", a)
    lab.expect_parked(a)
    lab.lease(a, BLUE)
    lab.order("deploy", a, *lab.image_options("blue"))
    lab.expect_tenant(a, BLUE)


def vlan_ownership(lab: Lab) -> None:
    """No tenant is deployed to a service VLAN, to another project's VLAN, or to the last tenant's by oversight."""
    a, b = lab.deployed("a", RED), lab.available("b")
    lab.cli("node", "set", b.name, "--lessee=blue")
    for network in PROVISIONING, PARKED, RED:
        for setting in f"access/native_vlan={network.vlan}", _trunk(BLUE, network):
            _set_switchport(lab, b, setting)
            error = lab.order("deploy", b, *lab.image_options("blue"), status=REFUSED)
            check(str(network.vlan) in error, f"the error does not name the VLAN: {error}")
    check(b.starts == 0, "the machine was started")

    lab.order("undeploy", a)
    lab.cli("node", "set", a.name, "--lessee=blue")
    lab.order("deploy", a, *lab.image_options("blue"), status=REFUSED)
    lab.expect_parked(a)


def _edit_live(lab: Lab, machine: WiredMachine, setting: str, native: Network, *tagged: Network) -> None:
    lab.say(f"set the switchport to `{setting}`")
    with machine.moved_live():
        _set_switchport(lab, machine, setting)
        lab.wait_for_move(machine, native, *tagged)
    lab.expect_reach(machine, native)
    lab.expect_probes(machine, [native, *tagged])
    lab.expect_settled(machine, "tenant")


def _set_switchport(lab: Lab, machine: WiredMachine, setting: str) -> None:
    lab.cli("port", "set", machine.board.mac, f"--switchport={setting}")


def _trunk(native: Network, tagged: Network) -> str:
    return f"trunk/native_vlan={native.vlan}/allowed_vlans={tagged.vlan}"
