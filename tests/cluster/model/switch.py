"""A switch service with the plug-in interface of docs/guides/networks.md, and the pitfalls of Ironic's."""

import json
import threading
import time
from collections.abc import Mapping
from contextlib import ExitStack
from dataclasses import dataclass, field
from typing import Any

from tests.testbed.web import Response

from .machine import Machine
from .ports import ALL_VLANS, IDLE_VLAN, SERVICE_VLANS, Port
from .server import serve

SWITCH_ID = "02:00:00:00:00:01"
# A call whose client has gone takes effect this much later. A successor must wait 10 s for it.
LATE_SECONDS = 2

# The call at which a move stalls: any reset, or the update to a service or tenant network.
STALLS = ["reset", "service", "tenant"]
# By default the call hangs. `error` changes nothing; `lost` takes effect, and then returns status 502.
FAULTS = ["", "error", "lost"]


@dataclass(frozen=True)
class Call:
    method: str
    machine: Machine
    native: int | None
    tagged: frozenset[int] | None
    default: int | None

    @property
    def kind(self) -> str:
        if self.method == "reset_port" or self.native == IDLE_VLAN:
            return "reset"
        return "service" if self.native in SERVICE_VLANS else "tenant"

    def apply(self) -> None:
        with self.machine.lock:
            if port := self.machine.port:
                self.machine.connect(self._update(port) if self.method == "update_port" else self._reset(port))
                self.machine.was_port_moved = True

    def _update(self, port: Port) -> Port:
        """Adds to a trunk, and removes no tagged VLAN."""
        tagged = port.tagged | (self.tagged or frozenset())
        return Port(self.native or port.native, tagged, port.is_trunk or self.tagged is not None)

    def _reset(self, port: Port) -> Port:
        """Removes only the given VLANs. Without a default VLAN, the port is left as a trunk of all."""
        if self.default is None:
            return Port(1, ALL_VLANS, is_trunk=True)
        return Port(self.default, port.tagged - (self.tagged or frozenset()))


@dataclass
class Stall:
    """Affects all calls for one port, from the first call of a kind until it is ended."""

    kind: str
    fault: str
    since: float | None = None
    calls: list[Call] = field(default_factory=list)
    has_ended: threading.Event = field(default_factory=threading.Event)


class Switch:
    """Each machine is cabled to the port of its name."""

    def __init__(self, owner: ExitStack, machines: Mapping[str, Machine]) -> None:
        self._machines = machines
        self._lock = threading.RLock()
        self._stalls: dict[str, Stall] = {}
        self.url = serve(owner, self._respond)

    def stall(self, port: str, kind: str, fault: str) -> None:
        self._stalls.setdefault(port, Stall(kind, fault))

    def stalled(self, port: str) -> Stall | None:
        """Returns the port's stall if a call has reached it."""
        stall = self._stalls.get(port)
        return stall if stall and stall.since is not None else None

    def proceed(self, port: str, is_late: bool = False) -> None:
        """Ends a stall. With `is_late`, new calls overtake those that hang."""
        with self._lock:
            if (stall := self._stalls.pop(port, None)) and is_late:
                threading.Timer(LATE_SECONDS, self._complete, [stall]).start()
            elif stall:
                self._complete(stall)

    def _complete(self, stall: Stall) -> None:
        with self._lock:
            for call in stall.calls:
                call.apply()
        stall.has_ended.set()

    def _respond(self, _method: str, _path: str, body: bytes) -> Response:
        request = json.loads(body)
        try:
            if request["method"] == "get_switches":
                return _reply(request, result={SWITCH_ID: {}})
            call = self._parse(request["method"], request["params"])
        except (KeyError, ValueError) as error:
            return _reply(request, error={"code": -32602, "message": f"invalid request: {error!r}"})
        with self._lock:
            stall = self._stalls.get(call.machine.name)
            if stall and stall.since is None and stall.kind == call.kind:
                stall.since = time.monotonic()
            if not stall or stall.since is None:
                call.apply()
                return _reply(request, result={})
            if stall.fault == "error":
                return _reply(request, error={"code": 500, "message": "cannot log in to the switch"})
            if stall.fault == "lost":
                call.apply()
                return Response(502, b"")
            stall.calls.append(call)
        stall.has_ended.wait()
        return _reply(request, result={})

    def _parse(self, method: str, params: dict[str, Any]) -> Call:
        machine, tagged = self._machines[params["port_name"]], params.get("allowed_vlans")
        if method not in ("update_port", "reset_port") or params["switch_id"] != SWITCH_ID or not machine.port:
            raise ValueError("unknown method, switch or port")
        if method == "update_port" and params["mode"] != ("access" if tagged is None else "trunk"):
            raise ValueError("the mode does not fit allowed_vlans")
        tagged = None if tagged is None else frozenset(map(int, tagged))
        return Call(method, machine, params.get("native_vlan"), tagged, params.get("default_vlan"))


def _reply(request: dict[str, Any], **outcome: object) -> Response:
    """Errors also have status 200."""
    return Response(200, json.dumps({"jsonrpc": "2.0", "id": request.get("id"), **outcome}).encode())
