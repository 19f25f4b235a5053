"""The table of actions, with the values of their options. An empty value is the default."""

from collections.abc import Callable
from dataclasses import dataclass, field

from . import administration, apply, duplicates, equipment, events, networks, orders, rollouts
from .steps import Step
from .switch import FAULTS, STALLS
from .world import World

Options = dict[str, list[str]]
Perform = Callable[[World, Step], None]


@dataclass(frozen=True)
class Action:
    perform: Perform
    options: Options = field(default_factory=dict)


def _event(change: Perform, options: Options | None = None) -> Action:
    def perform(world: World, step: Step) -> None:
        change(world, step)
        world.tally[step.action, "succeeded"] += 1

    return Action(perform, options or {})


def _reset(world: World, step: Step) -> None:
    orders.give(world, Step("rebuild", {"reset": "root-disk"} | step.options))


# Repeated values are drawn more often. Most steps concern one node, so that they interact.
NODE = {"node": ["", "", "", "", "", "b"]}
ORDER = NODE | {"via": ["", "", "rest"], "blind": [""] * 9 + ["yes"]}
IMAGE = {"image": ["", "", "url", "id", "name"]}
ROOT = {"root": [""] * 5 + ["large", "large", "large", "sdb", "small", "data"]}
DRIVE = {"drive": ["", "new"]}
DISK = NODE | {"disk": ["", "large", "data"]}
MANIFEST = NODE | DRIVE | {"kind": ["", "", "host"], "namespace": [""] * 5 + ["other"]}
MODE = {"mode": ["", "trunk"]}
# Only episodes and replays set these options.
UNDRAWN_OPTIONS = {"stall": ["boot", "origin", *STALLS], "fault": FAULTS, "vlan": ["keep"]} | MODE

# These have no effect with the network interface `noop`.
NETWORK_ACTIONS = {
    "isolate": Action(networks.isolate, {"node": ["", "", "a"]} | MODE),
    "assign-vlan": Action(networks.assign_vlan, NODE | MODE),
    "outlast": Action(networks.outlast),
}

ACTIONS = {
    **dict.fromkeys(["manage", "inspect", "provide", "clean", "adopt", "undeploy"], Action(orders.give, ORDER)),
    **dict.fromkeys(["rescue", "unrescue", "service", "abort"], Action(orders.give, ORDER)),
    **dict.fromkeys(["power-on", "power-off", "power-reboot"], Action(orders.give, ORDER)),
    "deploy": Action(orders.give, ORDER | IMAGE | ROOT | DRIVE),
    "rebuild": Action(orders.give, ORDER | IMAGE | DRIVE | {"root": [""] * 6 + ["large", "small"]}),
    "reset": Action(_reset, NODE | IMAGE | {"reset": ["", "config-drive"]}),
    "stage": Action(orders.give, NODE | IMAGE | ROOT),
    "prepare": Action(orders.prepare),
    "preview": Action(orders.preview, NODE | IMAGE | {"verb": ["", "deploy", "undeploy", "provide", "clean", "stage"]}),
    "confirm": Action(orders.confirm),
    "release": Action(orders.release, {"keep": ["", "available"]}),
    "rollout": Action(rollouts.start, IMAGE | DRIVE | {"verb": ["", "deploy"], "by": ["", "select"]}),
    "pause": Action(rollouts.pause),
    "resume": Action(rollouts.resume),
    "apply": Action(apply.apply, MANIFEST | {"image": ["", "", "new", "none"]}),
    "ask": Action(apply.ask, MANIFEST),
    "answer": Action(apply.answer, {"reply": [""] * 5 + ["no"]}),
    "duplicate": Action(duplicates.duplicate, NODE | {"verb": duplicates.VERBS}),
    "protect": Action(administration.protect, NODE),
    "protect-disk": Action(administration.protect_disk, DISK | {"by": ["", "wwn"]}),
    "fast-track": Action(administration.fast_track, NODE),
    "lease": Action(administration.lease, NODE | {"field": ["", "owner"]}),
    "allocate": Action(administration.allocate, NODE),
    "swap-addresses": Action(administration.swap_addresses),
    "accept-machine": Action(administration.accept_machine, NODE),
    "revert": Action(administration.revert, NODE),
    "backup": Action(administration.backup),
    "restore": Action(administration.restore),
    "swap-bmcs": _event(events.swap_bmcs),
    "replace-board": _event(events.replace_board, NODE),
    "replace-disk": _event(events.replace_disk, DISK | {"by": ["", "blank"]}),
    "add-disk": _event(events.add_disk, NODE),
    "reorder-disks": _event(events.reorder_disks, NODE),
    "press-button": _event(events.press_button, NODE),
    "hide-identity": _event(events.hide_identity, NODE),
    "show-identity": _event(events.show_identity, NODE),
    "publish": _event(events.publish),
    "withdraw": _event(events.withdraw),
    "wait": _event(events.wait),
    "kill": _event(events.kill, {"process": ["", "conductor-1", "conductor-2", "api", "image-cache"]}),
    "proceed": _event(events.proceed),
    "equip": _event(events.equip, equipment.OPTIONS),
    **NETWORK_ACTIONS,
}
