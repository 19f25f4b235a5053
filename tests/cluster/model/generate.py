"""Generates sequences with Hypothesis.

Uniformly random steps rarely interact, and leave the world broken for good. So a sequence consists
of episodes, which put random steps between an order and its execution, or a fault and its repair.
"""

from collections.abc import Collection

from hypothesis import HealthCheck, Phase, given, seed, settings
from hypothesis import strategies as st
from hypothesis.configuration import set_hypothesis_home_dir

from tests.testbed.cluster import TARGET

from .actions import ACTIONS, NETWORK_ACTIONS
from .steps import Step, parse
from .switch import FAULTS
from .verbs import VERBS

EPISODES_PER_SEQUENCE = 3

WRITE = "deploy; rebuild; rebuild; rebuild; reset; stage"
ORDER = "; ".join([WRITE, *VERBS])
HANDOVER = "lease; allocate; deploy; rebuild; undeploy; adopt; protect"
DISKS = "replace-disk; add-disk; reorder-disks; protect-disk"
SOURCE = "publish; publish; withdraw"
CHANGE = f"{DISKS}; {SOURCE}; swap-bmcs; replace-board; press-button; hide-identity; kill; kill"
IDLE = "inspect; clean; provide; stage"
STALLED = "; ".join(
    [f"{verb} stall=boot" for verb in ("deploy", "rebuild", "undeploy", "provide", "stage", "inspect", "rescue")]
    + [f"{verb} stall=origin" for verb in ("deploy", "rebuild", "rebuild", "stage")]
)
ANY = "; ".join(action for action in ACTIONS if action not in (*NETWORK_ACTIONS, "equip"))

# Each entry of an episode lists the alternatives for one step. A leading `?` makes it optional.
EPISODES = [
    [ORDER, ANY, ANY, ORDER],
    ["deploy", f"?{DISKS}", f"?{CHANGE}", "rebuild", f"?{ORDER}"],
    [f"?{ORDER}", DISKS, ORDER, "protect-disk disk=data"],
    ["prepare", SOURCE, "?prepare", WRITE, "publish", WRITE],
    [f"?{ORDER}", "swap-bmcs; swap-addresses", ORDER, f"?{ANY}", "swap-bmcs; swap-addresses", ORDER],
    [f"?{ORDER}", "replace-board", ORDER, "accept-machine", ORDER],
    [STALLED, CHANGE, f"?{ANY}", "proceed"],
    ["deploy node=b", STALLED, "swap-bmcs", "proceed; abort", "swap-bmcs; swap-addresses"],
    [STALLED, "replace-board", "proceed", "accept-machine"],
    [STALLED, "kill; abort; lease; undeploy blind=yes; power-off blind=yes", "proceed", ORDER],
    ["rebuild stall=origin", "abort; withdraw", "revert", "rebuild", "publish"],
    ["rollout", "?pause", HANDOVER, f"?{ANY}", "resume"],
    ["rollout", "?pause", f"{SOURCE}; {CHANGE}", "resume"],
    [f"rollout; rollout; {STALLED}", "backup", "resume", ORDER, "restore", f"?{ANY}", "release"],
    ["fast-track", IDLE, "backup", HANDOVER, "restore", "?release", "wait"],
    ["fast-track", IDLE, f"?{CHANGE}", "adopt; power-on; power-reboot; deploy", "?wait"],
    ["deploy node=b", "fast-track", IDLE, "swap-bmcs; swap-addresses", f"wait; wait; {WRITE}", "swap-addresses"],
    ["preview", f"?{HANDOVER}; {CHANGE}", "confirm"],
    ["deploy; adopt; apply", f"?{CHANGE}", "apply", f"?{ORDER}", "apply"],
    ["?deploy; apply", "ask", f"{HANDOVER}; {HANDOVER}; {CHANGE}", f"?{ANY}", "answer"],
    ["manage", "swap-bmcs", "adopt", "swap-bmcs", "?manage", "apply"],
    ["allocate", "rollout verb=deploy by=select", "resume"],
    ["deploy", "rebuild stall=origin", "abort", "apply; deploy blind=yes; rebuild image=url"],
    [f"?{ORDER}", "duplicate", f"{ORDER}; press-button", "duplicate; wait"],
    [f"?{ORDER}", "hide-identity", "?swap-bmcs", f"{ORDER}; power-on; press-button", "show-identity", ORDER],
]

# Drawn only after `equip`.
SYNC_EPISODES = [
    ["deploy", "?power-off", "press-button", f"?{ANY}", "press-button", ORDER],
    ["deploy", "power-off", "duplicate", "power-on; press-button", "wait"],
    ["deploy", "?hide-identity", "swap-bmcs; swap-addresses", "wait", "swap-bmcs; swap-addresses", ORDER],
    ["deploy", "power-off", "backup", "power-on; press-button", "restore", "release", "wait"],
]

# The orders that make each kind of call to the switch.
MOVES = {
    "reset": ["deploy", "rebuild", "undeploy", "rescue", "unrescue", "inspect"],
    "service": ["deploy", "rebuild", "undeploy", "rescue", "provide"],
    "tenant": ["deploy", "rebuild", "rescue"],
}
MOVING = {
    fault: "; ".join(
        f"{verb} stall={stall}" + (f" fault={fault}" if fault else "") for stall in MOVES for verb in MOVES[stall]
    )
    for fault in FAULTS
}
ANY_MOVING = "; ".join(MOVING.values())
POWER = "power-on; power-on; power-reboot; press-button"
NEW_TENANT = "lease; lease mode=trunk; lease vlan=keep"

# `outlast` takes a minute or more. This order keeps it out of the fixed seeds.
NETWORK_EPISODES = [
    [STALLED, "abort", POWER, f"?{ORDER}"],
    ["deploy", "?undeploy", NEW_TENANT, f"?{POWER}", "deploy; rebuild; rescue", "assign-vlan", ORDER],
    ["deploy", "?power-off; rescue", "assign-vlan", f"{POWER}; unrescue; service"],
    ["fast-track", IDLE, f"{POWER}; {NEW_TENANT}; wait", f"{POWER}; {ORDER}"],
    [ANY_MOVING, "kill; abort", f"?{POWER}", ORDER],
    [ANY_MOVING, f"{CHANGE}; {NEW_TENANT}; assign-vlan; power-on blind=yes", "proceed; abort", POWER],
    [MOVING["error"], "outlast", POWER, f"?{ORDER}"],
]


def sequence(number: int, actions: Collection[str]) -> list[Step]:
    """Returns the sequence of a seed. Odd seeds have managed switch ports.

    Two seeds in four begin with `equip`.
    """
    parts = [EPISODES] * EPISODES_PER_SEQUENCE
    if number % 2 and "isolate" in actions:
        parts = [[["isolate"]], NETWORK_EPISODES, *parts[1:]]
    if number % 4 >= 2 and "equip" in actions:
        parts = [[["equip"]], *parts[:-1], SYNC_EPISODES + EPISODES]
    examples: list[list[Step]] = []

    def collect(episodes: tuple[tuple[Step | None, ...], ...]) -> None:
        examples.append([step for steps in episodes for step in steps if step])

    generate = given(st.tuples(*(_episode(episodes, actions) for episodes in parts)))(collect)
    configure = settings(
        max_examples=8,
        phases=[Phase.generate],
        database=None,
        deadline=None,
        derandomize=False,
        suppress_health_check=list(HealthCheck),
    )
    set_hypothesis_home_dir(TARGET / "hypothesis")
    seed(number)(configure(generate))()
    # The first examples are deliberately trivial.
    return examples[-1]


def _episode(episodes: list[list[str]], actions: Collection[str]) -> st.SearchStrategy[tuple[Step | None, ...]]:
    return st.one_of([st.tuples(*(_entry(entry, actions) for entry in entries)) for entries in episodes])


def _entry(entry: str, actions: Collection[str]) -> st.SearchStrategy[Step | None]:
    alternatives = [_step(step) for step in parse(entry.removeprefix("?")) if step.action in actions]
    if not alternatives:
        return st.none()
    step = st.one_of(alternatives)
    return st.booleans().flatmap(lambda is_taken: step if is_taken else st.none()) if entry[0] == "?" else step


def _step(template: Step) -> st.SearchStrategy[Step]:
    options = ACTIONS[template.action].options

    def build(values: tuple[str, ...]) -> Step:
        drawn = {key: value for key, value in zip(options, values, strict=True) if value}
        return Step(template.action, drawn | template.options)

    return st.tuples(*map(st.sampled_from, options.values())).map(build)
