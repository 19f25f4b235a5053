"""Dell's iDRAC 9. Images and settings are jobs, and most of them run in the next POST."""

import time
from contextlib import ExitStack

from tests.testbed.redfish import ROOT, Json, Reply, collection, link

from .firmware import TASKS, Component, Part, Stage, Task
from .host import EARLY_POST_SECONDS, Phase
from .images import Image, Kind, Mirror
from .machine import WRITE_SECONDS
from .messages import APPLY_TIME, Call, Refusal, message, reply, require_one_of
from .model import SIMPLE_UPDATE, UPDATES, Actions, Model, active_image, entry
from .timeline import TICK_SECONDS, Activity

UPLOAD = f"{UPDATES}/MultipartUpload"
APPLY_TIMES = ("Immediate", "OnReset")
SOFTWARE_IDS = {Kind.BIOS: "159", Kind.BMC: "25227", Kind.CARD: "104480", Kind.SIDEBAND: "0", Kind.CPLD: "27763"}

# JobState, TaskState, PercentComplete, MessageId and Message.
Status = tuple[str, str, int, str, str]
STATUSES: dict[Stage, Status] = {
    Stage.TRANSFER: ("Downloading", "Running", 0, "RED003", "Downloading package."),
    Stage.SCHEDULED: ("Scheduled", "Starting", 0, "JCP001", "Task successfully scheduled."),
    Stage.WRITING: ("Running", "Running", 40, "PR20", "The specified job is in progress."),
    Stage.DONE: ("Completed", "Completed", 100, "RED001", "Job completed successfully."),
    Stage.FAILED: ("Failed", "Exception", 100, "RED004", "Job failed."),
}
REBOOT_PENDING: Status = ("UserIntervention", "UserIntervention", 100, "", "Job completed, server reboot pending")


class Idrac(Model):
    name = "iDRAC"
    system_id = chassis_id = "System.Embedded.1"
    manager_id = "iDRAC.Embedded.1"
    manager_reset_types = ("GracefulRestart",)
    keeps_tasks_across_restart = True
    # Its POST includes the jobs.
    boot_seconds = 45
    components = {
        Kind.BIOS: Component("BIOS", "1.13.2", "1.15.2", ("BIOS.Setup.1-1",)),
        Kind.BMC: Component(
            "Integrated Dell Remote Access Controller", "7.10.30.00", "7.20.10.00", ("iDRAC.Embedded.1-1",)
        ),
        Kind.CARD: Component(
            "Broadcom Adv. Dual 25Gb Ethernet", "22.31.13.70", "23.11.16.22", ("NIC.Slot.1-1-1", "NIC.Slot.3-1-1")
        ),
        Kind.SIDEBAND: Component("Nvidia Network Adapter", "32.41.1000", "32.43.1014", ("NIC.Slot.2-1",)),
        Kind.CPLD: Component("System CPLD", "1.0.7", "1.1.1", ("CPLD.Embedded.1",)),
    }

    def __init__(self, owner: ExitStack, mirror: Mirror, number: int) -> None:
        super().__init__(owner, mirror, number)
        # The jobs of type BIOSConfiguration, by id.
        self._settings_jobs: dict[str, Stage] = {}
        self._queues = f"{self.manager_path}/Jobs", f"{self.manager_path}/Oem/Dell/Jobs"
        # Some machines have been updated before.
        if number % 2:
            self.part(Kind.BIOS).previous, self.part(Kind.CARD).previous = "1.6.5", "21.80.16.95"

    def task_id(self, number: int) -> str:
        return f"JID_{878_000_000_000 + self.number * 1000 + number}"

    def inventory(self) -> list[Json]:
        entries = []
        for port, part in enumerate(self.parts):
            name = self.components[part.kind].name
            name += f" - {self.mac_address(port)}" if part.slot.startswith("NIC") else ""
            current = part.version if part.kind in (Kind.BIOS, Kind.CARD) else ""
            inventory = {"DellSoftwareInventory": {"SidebandUpdateCapable": part.kind is Kind.SIDEBAND}}
            properties: Json = {"SoftwareId": SOFTWARE_IDS[part.kind], "Oem": {"Dell": inventory}}
            for state, version in ("Current", current), ("Installed", part.version), ("Previous", part.previous):
                if version:
                    entries.append(entry(_entry_id(state, version, part), name, version, **properties))
        return sorted(entries, key=lambda it: it["Id"])

    def properties(self) -> dict[str, Json]:
        bmc, jobs = self.part(Kind.BMC), self._jobs()
        action = {"target": SIMPLE_UPDATE, "TransferProtocol@Redfish.AllowableValues": ["HTTP", "HTTPS", "NFS"]}
        support = {"@Redfish.OperationApplyTimeSupport": {"SupportedValues": APPLY_TIMES}}
        resources: dict[str, Json] = {
            ROOT: {"Vendor": "Dell", "Product": "Integrated Dell Remote Access Controller", "Oem": {"Dell": {}}},
            self.system_path: {
                "Manufacturer": "Dell Inc.",
                "Model": "PowerEdge R750",
                "BiosVersion": self.part(Kind.BIOS).version,
                "BootProgress": {"LastState": self._boot_progress()},
            },
            self.manager_path: {
                "Model": "15G Monolithic",
                "FirmwareVersion": bmc.version,
                "Links": active_image(_entry_id("Installed", bmc.version, bmc))
                | {"Oem": {"Dell": {"Jobs": link(self._queues[1])}}},
            },
            UPDATES: {"Actions": {"#UpdateService.SimpleUpdate": action | support}, "MultipartHttpPushUri": UPLOAD},
            TASKS: collection(*(f"{TASKS}/{it}" for it in jobs)),
        }
        resources |= {f"{TASKS}/{it}": _as_task(jobs[it]) for it in self._settings_jobs}
        for queue in self._queues:
            resources[queue] = collection(*(f"{queue}/{it}" for it in jobs))
            resources |= {f"{queue}/{it}": job for it, job in jobs.items()}
        return resources | self._adapters()

    def settings_annotation(self) -> Json:
        return super().settings_annotation() | {"SupportedApplyTimes": ["OnReset", "AtMaintenanceWindowStart"]}

    def task_body(self, task: Task) -> Json:
        return _as_task(self._jobs()[task.id])

    def actions(self) -> Actions:
        actions = super().actions()
        actions["POST", SIMPLE_UPDATE] = lambda call: self._update(call, *call.simple_update(self.mirror))
        actions["POST", UPLOAD] = lambda call: self._update(call, *call.upload())
        for queue in self._queues:
            actions["POST", queue] = self._create_job
            actions |= {("DELETE", f"{queue}/{it}"): self._delete_job for it in self._jobs()}
        return actions

    def install(self, task: Task) -> Activity:
        if task.image.kind in (Kind.BMC, Kind.SIDEBAND):
            yield from self.write(task)
            if task.image.kind is Kind.BMC:
                self.restart_bmc(after_seconds=0)
            return
        task.stage = Stage.SCHEDULED
        if task.parameters.get(APPLY_TIME) == "Immediate":
            self.host.force_restart()

    def post(self) -> Activity:
        scheduled = self.tasks_in(Stage.SCHEDULED)
        kinds = {task.image.kind for task in scheduled}
        if Kind.CPLD in kinds and len(kinds) > 1:
            self.faults.append("the CPLD's image was stacked with another")
        for task in scheduled:
            yield from self.write(task)
        if Kind.CPLD in kinds:
            self.timeline.start(self._cycle_and_start())
            while True:
                yield TICK_SECONDS
        self.activate_at_start()
        if job := self._open_settings_job():
            self._settings_jobs[job] = Stage.WRITING
            self.apply_settings()
            yield WRITE_SECONDS
            self._settings_jobs[job] = Stage.DONE

    def patch_settings(self, call: Call) -> Reply:
        self._require_no_settings_job()
        response = super().patch_settings(call)
        has_apply_time = call.json().get("@Redfish.SettingsApplyTime", {}).get("ApplyTime") == "OnReset"
        return reply(202, {}, f"{TASKS}/{self._schedule_settings()}") if has_apply_time else response

    def leave_pending(self, settings: dict[str, str]) -> None:
        super().leave_pending(settings)
        self._schedule_settings()

    def _cycle_and_start(self) -> Activity:
        yield from self.cycle_ac()
        self.host.start(is_cold=True)

    def _boot_progress(self) -> str:
        is_stale = time.monotonic() < self.host.started_at + EARLY_POST_SECONDS
        return "OEM" if self.host.phase in (Phase.POST, Phase.LOADER) and not is_stale else "OSRunning"

    def _update(self, call: Call, parameters: Json, image: Image) -> Reply:
        if parameters.get("Targets"):
            raise Refusal(400, "Base.1.12.ActionParameterNotSupported", "The parameter Targets is not supported.")
        require_one_of(APPLY_TIME, parameters.get(APPLY_TIME, "OnReset"), APPLY_TIMES)
        self.begin(task := self.add_task(image, call.path, parameters))
        return Reply(202, headers={"Location": task.path})

    def _open_settings_job(self) -> str | None:
        return next((it for it, stage in self._settings_jobs.items() if stage is not Stage.DONE), None)

    def _require_no_settings_job(self) -> None:
        if self._open_settings_job():
            text = "Pending configuration values are already committed, unable to perform another set operation."
            raise Refusal(400, "IDRAC.2.9.SYS011", text)

    def _schedule_settings(self) -> str:
        job = self.task_id(next(self.task_numbers))
        self._settings_jobs[job] = Stage.SCHEDULED
        return job

    def _create_job(self, call: Call) -> Reply:
        require_one_of("TargetSettingsURI", call.json().get("TargetSettingsURI"), [self.settings_path])
        self._require_no_settings_job()
        return reply(200, {}, f"{call.path}/{self._schedule_settings()}")

    def _delete_job(self, call: Call) -> Reply:
        job = call.path.rpartition("/")[2]
        if self._jobs()[job]["JobState"] in ("Running", "Downloading"):
            raise Refusal(400, "Base.1.12.ResourceCannotBeDeleted", "The job is running.")
        if self._settings_jobs.pop(job, None) is Stage.SCHEDULED:
            self.pending_settings = {}
        self.tasks = [task for task in self.tasks if task.id != job]
        return reply(200, {})

    def _jobs(self) -> dict[str, Json]:
        jobs = {}
        for task in self.tasks:
            waits = task.image.kind is Kind.SIDEBAND and task.stage is Stage.DONE and task.parts[0].pending
            name = f"Firmware Update: {self.components[task.image.kind].name}"
            jobs[task.id] = _job(task.id, name, "FirmwareUpdate", REBOOT_PENDING if waits else STATUSES[task.stage])
        for job, stage in self._settings_jobs.items():
            jobs[job] = _job(job, "Configure: BIOS.Setup.1-1", "BIOSConfiguration", STATUSES[stage])
        return dict(sorted(jobs.items()))

    def _adapters(self) -> dict[str, Json]:
        path = f"{self.chassis_path}/NetworkAdapters"
        adapters: dict[str, Json] = {
            f"{path}/{part.slot.partition('-')[0]}": {
                "SerialNumber": f"VN{self.number:05}{port}",
                "Controllers": [{"FirmwarePackageVersion": part.version}],
            }
            for port, part in enumerate(self.parts)
            if part.slot.startswith("NIC")
        }
        return {self.chassis_path: {"NetworkAdapters": link(path)}, path: collection(*adapters)} | adapters


def _entry_id(state: str, version: str, part: Part) -> str:
    return f"{state}-{SOFTWARE_IDS[part.kind]}-{version}__{part.slot}"


def _job(job: str, name: str, job_type: str, status: Status) -> Json:
    state, _, percent, message_id, text = status
    identity = {"Id": job, "Name": name, "JobType": job_type}
    return identity | {"JobState": state, "PercentComplete": percent, "MessageId": message_id, "Message": text}


def _as_task(job: Json) -> Json:
    (state,) = (it[1] for it in (*STATUSES.values(), REBOOT_PENDING) if it[0] == job["JobState"])
    return {key: job[key] for key in ("Id", "Name", "PercentComplete")} | {
        "TaskState": state,
        "TaskStatus": "Critical" if state == "Exception" else "OK",
        "Messages": [message(job["MessageId"], job["Message"])],
        "Oem": {"Dell": job},
    }
