"""The verbs for one node, as the manual describes them."""

import json
from dataclasses import dataclass, field


@dataclass(frozen=True)
class Verb:
    # The states in which it is valid, and the state in which it ends. Empty means any.
    sources: tuple[str, ...]
    goal: str
    rest_target: str = ""
    cuts_power: bool = True
    erases: bool = False
    cli_options: tuple[str, ...] = ()
    rest_fields: dict[str, object] = field(default_factory=dict)


VERBS = {
    "manage": Verb(
        ("available", "enroll", "inspect failed", "clean failed", "adopt failed"),
        "manageable",
        "manage",
        cuts_power=False,
    ),
    "inspect": Verb(("manageable", "inspect failed"), "manageable", "inspect"),
    "provide": Verb(("manageable",), "available", "provide", erases=True),
    "clean": Verb(
        ("manageable",),
        "manageable",
        "clean",
        erases=True,
        cli_options=("--clean-step=erase_devices_metadata",),
        rest_fields={"clean_steps": [{"interface": "deploy", "step": "erase_devices_metadata"}]},
    ),
    "adopt": Verb(("manageable",), "active", "adopt", cuts_power=False),
    "stage": Verb(("available",), "available"),
    "deploy": Verb(("available",), "active", "active"),
    "rebuild": Verb(("active", "deploy failed"), "active", "rebuild"),
    "undeploy": Verb(
        ("active", "deploy failed", "error", "rescue", "rescue failed", "unrescue failed", "service failed"),
        "available",
        "deleted",
        erases=True,
    ),
    "rescue": Verb(
        ("active",),
        "rescue",
        "rescue",
        cli_options=("--password-file=password",),
        rest_fields={"rescue_password": "rescue password"},
    ),
    "unrescue": Verb(("rescue", "rescue failed", "unrescue failed"), "active", "unrescue"),
    "service": Verb(
        ("active",),
        "active",
        "service",
        cli_options=("--service-steps", json.dumps([{"step": "reboot"}])),
        rest_fields={"service_steps": [{"interface": "power", "step": "reboot"}]},
    ),
    "abort": Verb((), "", "abort", cuts_power=False),
    "power-on": Verb((), "", "power on", cuts_power=False),
    "power-off": Verb((), "", "power off"),
    "power-reboot": Verb((), "", "rebooting"),
}

UNPROVIDED_STATES = "enroll", "manageable", "inspect failed", "clean failed"


def next_verb(state: str, goal: str) -> str:
    """Returns the first verb on a path from one resting state to another."""
    if state == "manageable":
        return "provide"
    if goal in ("active", "rescue"):
        if verb := {"available": "deploy", "active": "rescue", "rescue": "unrescue"}.get(state):
            return verb
    return "manage" if state in VERBS["manage"].sources else "undeploy"
