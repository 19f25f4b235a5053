"""Lenovo's XClarity Controller. A task hands the image to a job, and nothing restarts by itself."""

from tests.testbed.redfish import ROOT, Json, Reply, collection, link

from .firmware import Component, Stage, Task
from .host import Phase
from .images import Image, Kind
from .messages import APPLY_TIME, Call, Refusal, message, reply, require_one_of
from .model import INVENTORY, SIMPLE_UPDATE, UPDATES, Actions, Model, active_image, entry
from .timeline import Activity

UPLOAD, JOBS, BACKUP = "/mfwupdate", f"{ROOT}/JobService/Jobs", f"{INVENTORY}/BMC-Backup"
REGISTRY = "LenovoFirmwareUpdateRegistry.1.0"
SYSTEM_STATUSES = {Phase.OFF: "SystemPowerOff_StateUnknown", Phase.POST: "SystemRunningInUEFI"}


class Xcc(Model):
    name = "XCC"
    settings_id = "Pending"
    components = {
        Kind.BMC: Component("BMC-Primary", "42S-2.83", "50C-3.10"),
        Kind.BIOS: Component("UEFI", "22J-1.51", "26F-2.20"),
        Kind.CARD: Component("Slot_3.1", "24.41.1000", "24.43.1014", ("3", "5")),
    }

    def inventory(self) -> list[Json]:
        bmc, bios, manager = self.part(Kind.BMC), self.part(Kind.BIOS), self.manager_path
        disabled = {"State": "Disabled"}
        entries = [
            entry("BMC-Backup", "Firmware:BMC", "20E-1.40", manager, Status={"State": "StandbySpare"}),
            entry("BMC-Primary", "Firmware:BMC", bmc.version, manager),
            entry("BMC-Primary-Pending", "Firmware:BMC", bmc.pending or "-*", manager, Status=disabled),
            entry("UEFI", "Firmware:UEFI", bios.version, self.bios_path),
            entry("UEFI-Pending", "Firmware:UEFI", bios.pending or None, self.bios_path, Status=disabled),
        ]
        for card in self.parts_of(Kind.CARD):
            for suffix, name in ("1", "Firmware"), ("2", "Software Bundle"), ("Bundle", "NetworkAdapter"):
                properties: Json = {"SoftwareId": "DEVICE-15B30128-10", "Updateable": suffix == "Bundle"}
                identifier, device = f"Slot_{card.slot}.{suffix}", f"{self.chassis_path}/PCIeDevices/slot_{card.slot}"
                entries.append(entry(identifier, f"Firmware:DEVICE-{name}", card.version, device, **properties))
        return entries

    def properties(self) -> dict[str, Json]:
        action = {
            "target": SIMPLE_UPDATE,
            "Targets@Redfish.AllowableValues": [BACKUP],
            "TransferProtocol@Redfish.AllowableValues": ["TFTP", "SFTP", "HTTPS", "HTTP"],
        }
        jobs = {_job_path(task): _job(task) for task in self.tasks if task.stage is not Stage.TRANSFER}
        return {
            ROOT: {"Vendor": "Lenovo", "JobService": link(f"{ROOT}/JobService")},
            self.system_path: {
                "Manufacturer": "Lenovo",
                "Model": "ThinkSystem SR670 V2",
                "BiosVersion": f"U8E1{self.part(Kind.BIOS).version.partition('-')[0]}",
                "Oem": {"Lenovo": {"SystemStatus": SYSTEM_STATUSES.get(self.host.phase, "BootingOSOrInUndetectedOS")}},
            },
            self.manager_path: {
                "Model": "Lenovo XClarity Controller",
                "FirmwareVersion": f"TGBT{self.part(Kind.BMC).version.replace('-', ' ')} 2023-07-05",
                "Links": active_image("BMC-Primary"),
            },
            self.settings_path: {"Attributes": self.settings | self.pending_settings},
            UPDATES: {
                "Actions": {"#UpdateService.SimpleUpdate": action},
                "HttpPushUri": "/fwupdate",
                "MultipartHttpPushUri": UPLOAD,
                "Oem": {"Lenovo": {"XCCBackupAutoPromote": False}},
            },
            f"{ROOT}/JobService": {"Jobs": link(JOBS)},
            JOBS: collection(*jobs),
            **jobs,
        }

    def settings_annotation(self) -> Json:
        return super().settings_annotation() | {"SupportedApplyTimes": ["OnReset"]}

    def task_body(self, task: Task) -> Json:
        body = task.standard() | task.payload()
        if task.stage is Stage.TRANSFER:
            return body | {"Messages": [message(f"{REGISTRY}.UpdateTransferInProgress", "Transfer in progress.")]}
        job = _job_path(task)
        handed_over = message("Update.1.0.OperationTransitionedToJob", f"The operation continues as {job}.", job)
        return body | {"TaskState": "Completed", "TaskStatus": "OK", "PercentComplete": 100, "Messages": [handed_over]}

    def actions(self) -> Actions:
        return super().actions() | {
            ("POST", SIMPLE_UPDATE): lambda call: self._update(call, *call.simple_update(self.mirror)),
            ("POST", UPLOAD): lambda call: self._update(call, *call.upload()),
        }

    def install(self, task: Task) -> Activity:
        if task.parameters.get(APPLY_TIME) == "OnReset":
            task.stage = Stage.SCHEDULED
        elif task.image.kind is Kind.CARD and not self.host.is_on():
            task.fail("No applicable device was found.")
        else:
            yield from self.write(task)

    def _update(self, call: Call, parameters: Json, image: Image) -> Reply:
        for target in parameters.get("Targets", []):
            require_one_of("Targets", target, [BACKUP])
            raise self.not_modelled("an update of the backup bank")
        require_one_of(APPLY_TIME, parameters.get(APPLY_TIME, "Immediate"), ("Immediate", "OnReset"))
        if self.is_busy():
            raise Refusal(503, "Base.1.12.ServiceTemporarilyUnavailable", "Another update is in progress.")
        self.begin(task := self.add_task(image, call.path, parameters))
        return reply(202, self.task_body(task), task.path)


def _job_path(task: Task) -> str:
    return f"{JOBS}/JobR{int(task.id):06}-Update"


def _job(task: Task) -> Json:
    standard = task.standard()
    name, text = {
        Stage.SCHEDULED: ("UpdateAssignment", "Assignment 1 was created."),
        Stage.WRITING: ("PayloadApplyInProgress", "Assignment 1: Apply in progress."),
        Stage.DONE: ("PayloadApplyCompleted", "Assignment 1: Apply complete."),
        Stage.FAILED: ("PayloadApplyFailed", task.error),
    }[task.stage]
    progress = {"JobState": standard["TaskState"], "PercentComplete": standard["PercentComplete"]}
    return progress | {"JobStatus": standard["TaskStatus"], "Messages": [message(f"{REGISTRY}.{name}", text)]}
