"""A Redfish service. Conductors serve boot media only to real BMCs, so simulated machines cannot test that."""

from collections import defaultdict
from dataclasses import dataclass, field
from typing import Any

ROOT = "/redfish/v1"
SYSTEMS = f"{ROOT}/Systems"
SUBSCRIPTIONS = f"{ROOT}/EventService/Subscriptions"
DRIVES = ("CD", "USBStick")


@dataclass
class System:
    is_on: bool = False
    boot: dict[str, str] = field(
        default_factory=lambda: {"BootSourceOverrideEnabled": "Disabled", "BootSourceOverrideTarget": "None"}
    )
    #: The URL in each virtual drive.
    media: dict[str, str | None] = field(default_factory=lambda: dict.fromkeys(DRIVES))


class Redfish:
    """Has a system of every name that is asked for. None of them boots anything."""

    def __init__(self) -> None:
        self.systems: dict[str, System] = defaultdict(System)
        self.subscription: dict[str, object] = {}

    def get(self, path: str) -> dict[str, object] | None:
        resources: dict[str, dict[str, object]] = {
            ROOT: {"Systems": _link(SYSTEMS), "EventService": _link(f"{ROOT}/EventService")},
            SYSTEMS: {"Members": [_link(f"{SYSTEMS}/{name}") for name in list(self.systems)]},
            f"{ROOT}/EventService": {"Subscriptions": _link(SUBSCRIPTIONS)},
            SUBSCRIPTIONS: {"Members": [_link(f"{SUBSCRIPTIONS}/1")]},
            f"{SUBSCRIPTIONS}/1": {"Id": "1", **self.subscription},
        }
        if path.startswith(f"{SYSTEMS}/"):
            name = path.split("/")[4]
            system, base = self.systems[name], f"{SYSTEMS}/{name}"
            resources[base] = {
                "Id": name,
                "PowerState": "On" if system.is_on else "Off",
                "Boot": system.boot,
                "VirtualMedia": _link(f"{base}/Media"),
                "Actions": {"#ComputerSystem.Reset": {"target": f"{base}/Reset"}},
            }
            resources[f"{base}/Media"] = {"Members": [_link(f"{base}/Media/{drive}") for drive in DRIVES]}
            for drive, url in system.media.items():
                at = f"{base}/Media/{drive}"
                actions = {f"#VirtualMedia.{it}": {"target": f"{at}/{it}"} for it in ("InsertMedia", "EjectMedia")}
                resources[at] = {"MediaTypes": [drive], "Image": url, "Inserted": bool(url), "Actions": actions}
        return resources[path] | _link(path) if path in resources else None

    def change(self, path: str, body: dict[str, Any]) -> bool:
        """Applies a PATCH or an action. Returns whether the path has one."""
        match path.split("/")[3:]:
            case ["Systems", name]:
                self.systems[name].boot |= body.get("Boot", {})
            case ["Systems", name, "Reset"]:
                self.systems[name].is_on = body["ResetType"] not in ("ForceOff", "GracefulShutdown")
            case ["Systems", name, "Media", drive, _]:
                self.systems[name].media[drive] = body.get("Image")
            case _:
                return False
        return True


def _link(path: str) -> dict[str, object]:
    return {"@odata.id": path}
