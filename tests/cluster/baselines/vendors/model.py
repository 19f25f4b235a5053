"""The Redfish service of a `Machine`, as far as the vendors agree. Each vendor subclasses `Model`."""

import random
import re
import threading
import time
import uuid
from abc import ABC, abstractmethod
from collections.abc import Callable
from contextlib import ExitStack
from email.message import Message
from enum import Enum, auto
from typing import ClassVar

from tests.peers.ironic.counting_bmc import PASSWORD, USER
from tests.testbed.redfish import ROOT, SESSIONS, SYSTEMS, Bmc, Json, Reply, collection, link

from .firmware import DEFAULT_SETTINGS, TASKS, Stage, Task
from .host import Host
from .images import Image, Kind, Mirror
from .machine import Machine
from .messages import Call, Refusal, reply, require_one_of
from .timeline import Activity

MANAGERS, CHASSIS, UPDATES = f"{ROOT}/Managers", f"{ROOT}/Chassis", f"{ROOT}/UpdateService"
INVENTORY = f"{UPDATES}/FirmwareInventory"
SIMPLE_UPDATE = f"{UPDATES}/Actions/UpdateService.SimpleUpdate"

# By method and path.
Actions = dict[tuple[str, str], Callable[[Call], Reply]]


class Mishap(Enum):
    """What happens to the response to the next image, which the BMC installs all the same."""

    LOST = auto()
    # Until `Model.released` is set.
    WITHHELD = auto()


class Model(Machine, Bmc[Host], ABC):
    name: ClassVar[str]
    system_id: ClassVar[str] = "1"
    manager_id: ClassVar[str] = "1"
    chassis_id: ClassVar[str] = "1"
    # The last segment of the resource with the pending BIOS settings.
    settings_id: ClassVar[str] = "Settings"
    reset_types: ClassVar[tuple[str, ...]] = ("On", "ForceOff", "GracefulShutdown", "GracefulRestart", "ForceRestart")
    manager_reset_types: ClassVar[tuple[str, ...]] = ("GracefulRestart", "ForceRestart")
    # Whether the types of reset are only in an ActionInfo resource.
    has_action_info: ClassVar[bool] = False
    # For driver_info. It exceeds a POST, and a turn lasts that much longer if the BMC cannot show a running system.
    boot_seconds: ClassVar[int] = 12

    def __init__(self, owner: ExitStack, mirror: Mirror, number: int) -> None:
        """`number` is unique, and decides everything that differs between machines of one model."""
        Machine.__init__(self, owner)
        Bmc.__init__(self, owner, self.host, login=(USER, PASSWORD))
        self.systems = {self.system_id: self.host}
        self.mirror, self.number, self.random = mirror, number, random.Random(number)
        self.system_path, self.manager_path = f"{SYSTEMS}/{self.system_id}", f"{MANAGERS}/{self.manager_id}"
        self.chassis_path, self.bios_path = f"{CHASSIS}/{self.chassis_id}", f"{self.system_path}/Bios"
        self.settings_path = f"{self.bios_path}/{self.settings_id}"
        self.mishap: Mishap | None = None
        self.is_withholding, self.released = False, threading.Event()
        owner.callback(self.released.set)
        # The time and a description of each request that may change something.
        self.changes: list[tuple[float, str]] = []
        self.sent_settings: set[str] = set()
        # An update of long ago, which a client must not take for its own.
        earlier = Image(Kind.BIOS, self.components[Kind.BIOS].old)
        self.add_task(earlier, self.update_path(), {}).stage = Stage.DONE

    @abstractmethod
    def properties(self) -> dict[str, Json]:
        """The vendor's own resources, and its properties of the common ones, by path."""

    @abstractmethod
    def inventory(self) -> list[Json]:
        """The members of FirmwareInventory."""

    @abstractmethod
    def task_body(self, task: Task) -> Json: ...

    def update_path(self) -> str:
        """Where images are usually sent."""
        return SIMPLE_UPDATE

    def actions(self) -> Actions:
        return {
            ("POST", f"{self.system_path}/Actions/ComputerSystem.Reset"): self._reset_system,
            ("POST", f"{self.manager_path}/Actions/Manager.Reset"): self._reset_manager,
            ("PATCH", self.settings_path): self.patch_settings,
        }

    def patch_settings(self, call: Call) -> Reply:
        attributes = call.json().get("Attributes", {})
        for name in attributes:
            require_one_of("Attributes", name, DEFAULT_SETTINGS)
        self.sent_settings |= attributes.keys()
        self.pending_settings |= attributes
        return reply(200, {})

    def leave_pending(self, settings: dict[str, str]) -> None:
        """As if someone else had sent `settings`."""
        self.pending_settings |= settings

    def not_modelled(self, what: str) -> Refusal:
        self.faults.append(f"the model lacks {what}")
        return Refusal(400, "Base.1.12.ActionNotSupported", f"The model lacks {what}.")

    def mac_address(self, port: int) -> str:
        return f"02:4B:D6:{self.number >> 8:02X}:{self.number & 255:02X}:{port:02X}"

    def go_away(self) -> Activity:
        self._tokens.clear()
        yield from super().go_away()

    def respond(self, method: str, target: str, headers: Message, body: bytes) -> Reply:
        with self.timeline.lock:
            if self.is_away:
                raise ConnectionAbortedError
            known = len(self.tasks)
            response = super().respond(method, target, headers, body)
            request = self.requests[-1]
            if not request.is_harmless:
                # A form has its parameters before the file.
                shown = found[0].decode(errors="replace")[:300] if (found := re.search(rb'\{".*\}', body)) else ""
                self.changes.append((time.monotonic(), f"{method} {request.path} {shown}: {request.status}"))
            if len(self.tasks) == known or not self.mishap:
                return response
            mishap, self.mishap = self.mishap, None
        if mishap is Mishap.WITHHELD:
            self.is_withholding = True
            self.released.wait()
        raise ConnectionAbortedError

    def _route(self, method: str, path: str, headers: Message, body: bytes) -> Reply:
        action = self.actions().get((method, path))
        if not action:
            is_read = method in ("GET", "HEAD")
            if not is_read and not path.startswith(SESSIONS) and (method, path) != ("PATCH", self.system_path):
                return self.not_modelled(f"{method} {path}").reply
            self.extra = self._resources() if is_read else {}
            return super()._route(method, path, headers, body)
        if (denial := super()._route("GET", SYSTEMS, headers, b"")).status == 401:
            return denial
        try:
            return action(Call(path, headers, body))
        except Refusal as refusal:
            return refusal.reply

    def _reset_system(self, call: Call) -> Reply:
        reset_type = call.json().get("ResetType")
        require_one_of("ResetType", reset_type, self.reset_types)
        match reset_type:
            case "On":
                self.host.power_on()
            case "ForceOff":
                self.host.power_off()
            case "ForceRestart":
                self.host.force_restart()
            case _:
                self.host.shut_down(restart=reset_type == "GracefulRestart")
        return Reply(204)

    def _reset_manager(self, call: Call) -> Reply:
        require_one_of("ResetType", call.json().get("ResetType"), self.manager_reset_types)
        self.restart_bmc()
        return Reply(204)

    def _resources(self) -> dict[str, Json]:
        entries = {f"{INVENTORY}/{entry['Id']}": entry for entry in self.inventory()}
        tasks = {task.path: self.task_body(task) for task in self.tasks}
        services = {"Managers": MANAGERS, "Chassis": CHASSIS, "UpdateService": UPDATES, "Tasks": f"{ROOT}/TaskService"}
        resources: dict[str, Json] = {
            ROOT: {name: link(path) for name, path in services.items()},
            MANAGERS: collection(self.manager_path),
            CHASSIS: collection(self.chassis_path),
            self.chassis_path: {"Links": {"ComputerSystems": [link(self.system_path)]}},
            self.system_path: {
                "UUID": str(uuid.UUID(int=0xBE55 << 112 | self.number, version=4)),
                "SerialNumber": f"SN{self.number:06}",
                "Bios": link(self.bios_path),
                "Links": {"ManagedBy": [link(self.manager_path)], "Chassis": [link(self.chassis_path)]},
            },
            self.manager_path: {"ManagerType": "BMC", "Status": {"State": "Enabled"}},
            self.bios_path: {"Attributes": self.settings, "@Redfish.Settings": self.settings_annotation()},
            self.settings_path: {"Attributes": self.pending_settings},
            UPDATES: {"ServiceEnabled": True, "FirmwareInventory": link(INVENTORY)},
            INVENTORY: collection(*entries),
            f"{ROOT}/TaskService": {"Tasks": link(TASKS)},
            TASKS: collection(*tasks),
        }
        resources |= entries | tasks
        self._add_reset(resources, self.system_path, "ComputerSystem.Reset", self.reset_types)
        self._add_reset(resources, self.manager_path, "Manager.Reset", self.manager_reset_types)
        for path, properties in self.properties().items():
            resources[path] = resources.get(path, {}) | properties
        return resources

    def settings_annotation(self) -> Json:
        return {"SettingsObject": link(self.settings_path)}

    def _add_reset(self, resources: dict[str, Json], path: str, name: str, types: tuple[str, ...]) -> None:
        action: Json = {"target": f"{path}/Actions/{name}"}
        if self.has_action_info:
            action["@Redfish.ActionInfo"] = f"{path}/ResetActionInfo"
            parameter = {"Name": "ResetType", "Required": True, "AllowableValues": types}
            resources[f"{path}/ResetActionInfo"] = {"Parameters": [parameter]}
        else:
            action["ResetType@Redfish.AllowableValues"] = types
        resources[path]["Actions"] = {f"#{name}": action}


def entry(identifier: str, name: str, version: str | None, related: str = "", **properties: object) -> Json:
    """A member of FirmwareInventory."""
    standard = {"Id": identifier, "Name": name, "Version": version, "Updateable": True, "Status": {"State": "Enabled"}}
    return standard | ({"RelatedItem": [link(related)]} if related else {}) | properties


def active_image(identifier: str) -> Json:
    """A manager's link to its own entry of FirmwareInventory."""
    return {"ActiveSoftwareImage": link(f"{INVENTORY}/{identifier}")}
