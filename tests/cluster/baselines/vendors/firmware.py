"""What a BMC knows of its firmware: the parts, the update tasks and the BIOS settings."""

from dataclasses import dataclass
from enum import Enum, auto
from typing import NamedTuple

from tests.testbed.redfish import ROOT, Json

from .images import Image, Kind
from .timeline import Activity

TASKS = f"{ROOT}/TaskService/Tasks"

DEFAULT_SETTINGS = {"PowerProfile": "Balanced", "Sriov": "Disabled", "ConsoleRedirection": "Disabled"}
# A machine's settings at the start. Two are its owner's, so a reset to the defaults shows.
INITIAL_SETTINGS = DEFAULT_SETTINGS | {"Sriov": "Enabled", "ConsoleRedirection": "Enabled"}


class Component(NamedTuple):
    """A kind of firmware in one vendor's machines."""

    # As a runbook names it.
    name: str
    old: str
    new: str
    # One entry for each instance.
    slots: tuple[str, ...] = ("",)


@dataclass
class Part:
    kind: Kind
    slot: str
    version: str
    # Written, but not active yet.
    pending: str = ""
    # The version before the last activation.
    previous: str = ""

    def activate(self) -> None:
        if self.pending:
            self.previous, self.version, self.pending = self.version, self.pending, ""


class Stage(Enum):
    TRANSFER = auto()
    # It is written in the next POST.
    SCHEDULED = auto()
    WRITING = auto()
    DONE = auto()
    FAILED = auto()


@dataclass
class Task:
    id: str
    image: Image
    parts: list[Part]
    # The path and the parameters of the request.
    origin: str
    parameters: Json
    stage: Stage = Stage.TRANSFER
    error: str = ""
    activity: Activity | None = None

    @property
    def path(self) -> str:
        return f"{TASKS}/{self.id}"

    @property
    def is_active(self) -> bool:
        return self.stage in (Stage.TRANSFER, Stage.WRITING)

    def fail(self, error: str) -> None:
        self.stage, self.error = Stage.FAILED, error

    def standard(self) -> Json:
        """The properties that the Task schema has for this stage."""
        state, percent = {
            Stage.TRANSFER: ("Running", 0),
            Stage.SCHEDULED: ("Pending", 0),
            Stage.WRITING: ("Running", 40),
            Stage.DONE: ("Completed", 100),
            Stage.FAILED: ("Exception", 100),
        }[self.stage]
        status = "Critical" if self.error else "OK"
        identity = {"@odata.id": self.path, "Id": self.id, "Name": f"Task {self.id}"}
        return identity | {"TaskState": state, "TaskStatus": status, "PercentComplete": percent}

    def payload(self) -> Json:
        return {"Payload": {"HttpOperation": "POST", "TargetUri": self.origin}}
