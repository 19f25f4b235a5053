"""A Redfish service for whichever machine is behind an address."""

import json
from contextlib import ExitStack
from typing import Any

from testbed.web import Response

from .machine import Machine, Running
from .server import serve

ROOT = "/redfish/v1"
SYSTEM = f"{ROOT}/Systems/1"
RESET = f"{SYSTEM}/Actions/ComputerSystem.Reset"
MEDIA = f"{SYSTEM}/VirtualMedia"
CD = f"{MEDIA}/Cd"
INSERT = f"{CD}/Actions/VirtualMedia.InsertMedia"
EJECT = f"{CD}/Actions/VirtualMedia.EjectMedia"
OVERRIDE = "BootSourceOverride"


class BmcAddress:
    def __init__(self, owner: ExitStack, machine: Machine) -> None:
        self.machine = machine
        self.url = serve(owner, self._respond)

    def _respond(self, method: str, path: str, body: bytes) -> Response:
        machine, path = self.machine, path.rstrip("/")
        with machine.lock:
            if method != "GET":
                return Response(_change(machine, path, json.loads(body or "{}")), b"")
            resource = _resources(machine).get(path)
        return Response(200, json.dumps(resource | _link(path)).encode()) if resource else Response(404, b"{}")


def _change(machine: Machine, path: str, body: dict[str, Any]) -> int:
    if path == SYSTEM:
        machine.boot |= {key.removeprefix(OVERRIDE): value for key, value in body.get("Boot", {}).items()}
    elif path in (INSERT, EJECT):
        machine.cd = body.get("Image")
    elif path == RESET:
        if body["ResetType"] not in ("On", "ForceOn"):
            if machine.is_in_use:
                machine.power_cuts.append(machine.running)
            machine.power_off()
        if body["ResetType"] not in ("ForceOff", "GracefulShutdown"):
            machine.power_on()
    else:
        return 404
    return 204


def _resources(machine: Machine) -> dict[str, dict[str, object]]:
    return {
        ROOT: {"RedfishVersion": "1.6.0", "Systems": _link(f"{ROOT}/Systems")},
        f"{ROOT}/Systems": {"Members": [_link(SYSTEM)]},
        SYSTEM: {
            "Id": "1",
            "UUID": machine.board.uuid,
            "SerialNumber": machine.board.serial,
            "PowerState": "Off" if machine.running == Running.OFF else "On",
            "Boot": {OVERRIDE + key: value for key, value in machine.boot.items()},
            "VirtualMedia": _link(MEDIA),
            "Actions": {"#ComputerSystem.Reset": {"target": RESET}},
        },
        MEDIA: {"Members": [_link(CD)]},
        CD: {
            "MediaTypes": ["CD"],
            "Image": machine.cd,
            "Inserted": machine.cd is not None,
            "Actions": {"#VirtualMedia.InsertMedia": {"target": INSERT}, "#VirtualMedia.EjectMedia": {"target": EJECT}},
        },
    }


def _link(path: str) -> dict[str, object]:
    return {"@odata.id": path}
