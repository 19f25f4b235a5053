"""A server's drive bays and RAID controller, and their Redfish resources."""

import json
import uuid
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from itertools import count
from pathlib import Path

from tests.testbed.redfish import ROOT, SYSTEM, Json, Reply, collection, link

from ..model.disks import GIB, MIB
from .media import Medium

STORAGE = f"{SYSTEM}/Storage"
HBA, RAID = f"{STORAGE}/HBA", f"{STORAGE}/RAID"
TASKS = f"{ROOT}/TaskService/Tasks"
# The space on each drive that the controller keeps for itself.
METADATA_BYTES = 8 * MIB


@dataclass(frozen=True)
class Vendor:
    manufacturer: str
    firmware: str = "1.60"
    # The format in which the BMC reports a volume's WWN, if it does.
    wwn_format: str = ""
    host_sees_wwn: bool = True
    # Whether the BMC also lists each directly attached drive as a volume.
    has_raw_volumes: bool = False


VENDORS = {
    "generic": Vendor("Contoso", wwn_format="NAA"),
    "hpe": Vendor("HPE", wwn_format="NAA"),
    "ilo5": Vendor("HPE", wwn_format="UUID"),
    "perc": Vendor("Dell Inc.", "7.10.30.00", has_raw_volumes=True),
    "boss": Vendor("Dell Inc.", "7.10.30.00", has_raw_volumes=True, host_sees_wwn=False),
}


@dataclass
class Volume:
    path: str
    level: str
    drives: list[str]
    medium: Medium


class Storage:
    def __init__(self, directory: Path, server: int) -> None:
        self.vendor = VENDORS["generic"]
        # By name: what the host sees directly, the controller's drives, and its volumes.
        self.disks: dict[str, Medium] = {}
        self.drives: dict[str, Medium] = {}
        self.volumes: dict[str, Volume] = {}
        # The last medium of each name that has left the machine.
        self.removed: dict[str, Medium] = {}
        self.spares: set[str] = set()
        self.failed: set[str] = set()
        # Whether the controller applies a change only at the next start.
        self.is_deferred = False
        # The names of the volumes that the controller refuses to create.
        self.rejected: set[str] = set()
        self._dir, self._server, self._numbers = directory, server, count(1)
        self._tasks: list[str] = []
        self._pending: dict[str, Callable[[], object]] = {}

    def devices(self) -> dict[str, Medium]:
        """Returns the host's block devices, in the kernel's usual order."""
        return {name: volume.medium for name, volume in self.volumes.items()} | self.disks

    def new_drive(self, size: int, bus: str = "") -> Medium:
        digits = self._new_id()
        wwn = "" if bus == "usb" else f"0x5000c500{digits}"
        return Medium(self._dir, f"ZA{digits.upper()}", size, wwn, f"SSD{size // GIB}", bus)

    def create_volume(self, name: str, level: str, drives: list[str], size: int | None = None) -> str:
        """Returns the volume's path."""
        stripes = {"RAID0": len(drives), "RAID1": 1, "RAID5": len(drives) - 1}[level]
        size = size or stripes * (min(self.drives[drive].size for drive in drives) - METADATA_BYTES)
        digits = self._new_id()
        naa = f"600508b1001c7e4a9d3f52b6{digits}"
        serial, wwn = (naa, f"0x{naa}") if self.vendor.host_sees_wwn else (naa[16:], "")
        medium = Medium(self._dir, serial, size, wwn, "LOGICAL VOLUME")
        self.volumes[name] = Volume(f"{RAID}/Volumes/{digits}", level, drives, medium)
        return self.volumes[name].path

    def remove(self, name: str) -> None:
        """Deletes a volume, or empties a bay."""
        self.removed[name] = self.volumes.pop(name).medium if name in self.volumes else self.disks.pop(name)
        self.removed[name].detach()

    def apply_pending(self) -> None:
        for change in self._pending.values():
            change()
        self._pending.clear()

    def respond(self, method: str, path: str, body: Json) -> Reply:
        if method == "GET":
            if (resource := self._resources().get(path)) is None:
                return _error(404, "no such resource")
            return _reply(200, link(path) | {"Id": _last(path), "Name": _last(path)} | resource)
        if (method, path) == ("POST", f"{RAID}/Volumes"):
            name = body.get("Name") or body["DisplayName"]
            if name in self.rejected or name in self.volumes:
                return _error(400, "the controller rejects this volume")
            drives = [_last(drive["@odata.id"]) for drive in body.get("Drives") or body["Links"]["Drives"]]
            create = partial(self.create_volume, name, body["RAIDType"], drives, body.get("CapacityBytes"))
            return self._defer(create) if self.is_deferred else Reply(201, headers={"Location": create()})
        names = {volume.path: name for name, volume in self.volumes.items()}
        if method != "DELETE" or path not in names:
            return _error(405, "not supported")
        if self.is_deferred:
            return self._defer(partial(self.remove, names[path]))
        self.remove(names[path])
        return Reply(204)

    def _new_id(self) -> str:
        return f"a{self._server:03x}{next(self._numbers):04x}"

    def _defer(self, change: Callable[[], object]) -> Reply:
        if self._pending:
            return _error(400, "the controller has a pending job", "IDRAC.2.9.STOR023")
        task = f"{TASKS}/JID_{len(self._tasks)}"
        self._tasks.append(task)
        self._pending[task] = change
        return Reply(202, headers={"Location": task})

    def _resources(self) -> dict[str, Json]:
        bays = {name: disk for name, disk in self.disks.items() if disk.bus != "usb"}
        raw = {
            f"{HBA}/Volumes/{name}": {"VolumeType": "RawDevice"} | _extent(HBA, [name], disk)
            for name, disk in bays.items()
            if self.vendor.has_raw_volumes
        }
        resources = {STORAGE: collection(HBA)} | self._controller(HBA, [], bays, raw)
        if self.drives:
            volumes = {volume.path: self._volume(name, volume) for name, volume in self.volumes.items()}
            resources |= self._controller(RAID, ["RAID0", "RAID1", "RAID5"], self.drives, volumes)
            resources[STORAGE] = collection(HBA, RAID)
        if self.is_deferred:
            resources[f"{RAID}/Volumes"]["@Redfish.OperationApplyTimeSupport"] = {"SupportedValues": ["OnReset"]}
        for task in self._tasks:
            state, job = ("Starting", "Scheduled") if task in self._pending else ("Completed", "Completed")
            resources[task] = {"TaskState": state, "TaskStatus": "OK", "Oem": {"Dell": {"JobState": job}}}
        return resources

    def _controller(
        self, path: str, levels: list[str], media: dict[str, Medium], volumes: dict[str, Json]
    ) -> dict[str, Json]:
        drives = {f"{path}/Drives/{name}": self._drive(name, medium) for name, medium in media.items()}
        controller = {
            "StorageControllers": [{"Name": _last(path), "SupportedRAIDTypes": levels}],
            "Drives": list(map(link, drives)),
            "Volumes": link(f"{path}/Volumes"),
        }
        return {path: controller, f"{path}/Volumes": collection(*volumes), **drives, **volumes}

    def _drive(self, name: str, medium: Medium) -> Json:
        if medium in self.removed.values():
            return {"Status": {"State": "Absent"}}
        return {
            "CapacityBytes": medium.size,
            "SerialNumber": medium.serial,
            "Model": medium.model,
            "MediaType": "SSD",
            "Protocol": "SAS",
            "HotspareType": "Global" if name in self.spares else "None",
            "Identifiers": _identifiers("NAA", medium),
            "Status": {"State": "Enabled", "Health": "Critical" if name in self.failed else "OK"},
        }

    def _volume(self, name: str, volume: Volume) -> Json:
        return _extent(RAID, volume.drives, volume.medium) | {
            "Name": name,
            "RAIDType": volume.level,
            "Identifiers": _identifiers(self.vendor.wwn_format, volume.medium),
            "Status": {"State": "Enabled", "Health": "Warning" if self.failed & set(volume.drives) else "OK"},
        }


def _extent(controller: str, drives: list[str], medium: Medium) -> Json:
    return {"CapacityBytes": medium.size, "Links": {"Drives": [link(f"{controller}/Drives/{it}") for it in drives]}}


def _identifiers(wwn_format: str, medium: Medium) -> list[Json]:
    digits = medium.wwn.removeprefix("0x")
    name = str(uuid.UUID(digits)) if wwn_format == "UUID" else digits
    return [{"DurableNameFormat": wwn_format, "DurableName": name.upper()}] if wwn_format else []


def _last(path: str) -> str:
    return path.rpartition("/")[2]


def _reply(status: int, body: Json) -> Reply:
    return Reply(status, json.dumps(body).encode(), {"Content-Type": "application/json"})


def _error(status: int, message: str, code: str = "Base.1.12.GeneralError") -> Reply:
    details = [{"MessageId": code, "Message": message}]
    return _reply(status, {"error": {"code": code, "message": message, "@Message.ExtendedInfo": details}})
