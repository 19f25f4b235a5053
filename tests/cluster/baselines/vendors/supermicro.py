"""Supermicro's X13. Its tasks say little, and a BIOS image keeps the settings only on request."""

from contextlib import ExitStack

from tests.testbed.redfish import ROOT, Json, Reply

from .firmware import DEFAULT_SETTINGS, Component, Stage, Task
from .host import Phase
from .images import Image, Kind, Mirror
from .messages import APPLY_TIME, Call, Refusal, message, reply, require_known, require_one_of
from .model import INVENTORY, SIMPLE_UPDATE, UPDATES, Actions, Model, active_image, entry
from .timeline import Activity

UPLOAD, ACTION_INFO = f"{UPDATES}/upload", f"{UPDATES}/SimpleUpdateActionInfo"
BOOT_STATES = {Phase.OFF: "None", Phase.POST: "MemoryInitializationStarted"}
TASK_NAMES = {Kind.BIOS: "BIOS Update", Kind.BMC: "BMC Update", Kind.CARD: "NIC Update"}


class Supermicro(Model):
    name = "Supermicro"
    settings_id = "SD"
    manager_reset_types = ("GracefulRestart",)
    has_action_info = True
    components = {
        Kind.BIOS: Component("BIOS", "1.4", "2.1"),
        Kind.BMC: Component("BMC", "11.01.01", "11.03.20"),
        Kind.CARD: Component("NIC1 System Slot2 AOC-S25G6-M2S", "26.36.1010", "26.41.1000"),
    }

    def __init__(self, owner: ExitStack, mirror: Mirror, number: int) -> None:
        super().__init__(owner, mirror, number)
        self._loses_settings = False
        self._upload_targets = {Kind.BIOS: self.bios_path, Kind.BMC: self.manager_path, Kind.CARD: f"{INVENTORY}/NIC1"}
        self._fetch_targets = {
            self.manager_path: Kind.BMC,
            f"{INVENTORY}/BMC": Kind.BMC,
            self.system_path: Kind.BIOS,
            f"{INVENTORY}/BIOS": Kind.BIOS,
        }

    def update_path(self) -> str:
        return UPLOAD

    def task_id(self, number: int) -> str:
        return str(number + 1)

    def inventory(self) -> list[Json]:
        entries = []
        for name, kind, related, form, golden in (
            ("BIOS", Kind.BIOS, self.bios_path, "BIOS Date: 08/04/2023 Ver {}", "1.3"),
            ("BMC", Kind.BMC, self.manager_path, "{}", "01.00.26"),
        ):
            part = self.part(kind)
            entries += [
                entry(name, name, form.format(part.version), related),
                entry(f"Backup_{name}", f"{name} Backup", "Not Present", related),
                entry(f"Golden_{name}", f"{name} Golden", form.format(golden), related),
                entry(f"Staging_{name}", f"{name} Staging", form.format(part.pending or part.version), related),
            ]
        card = entry("NIC1", self.components[Kind.CARD].name, self.part(Kind.CARD).version)
        return [*entries, entry("CPLD_Motherboard", "CPLD Motherboard", "F5.11.CB"), card]

    def properties(self) -> dict[str, Json]:
        action = {"target": SIMPLE_UPDATE, "@Redfish.ActionInfo": ACTION_INFO}
        parameters = [
            {"Name": "ImageURI", "Required": True},
            {"Name": "TransferProtocol", "Required": False, "AllowableValues": ["HTTP", "HTTPS", "FTP"]},
            {"Name": "Targets", "Required": False, "AllowableValues": list(self._fetch_targets)},
        ]
        return {
            ROOT: {"Oem": {"Supermicro": {}}},
            self.system_path: {
                "Manufacturer": "Supermicro",
                "Model": "SYS-121H-TNR",
                "BiosVersion": self.part(Kind.BIOS).version,
                "BootProgress": {"LastState": BOOT_STATES.get(self.host.phase, "SystemHardwareInitializationComplete")},
            },
            self.manager_path: {
                "Model": "ASPEED",
                "FirmwareVersion": self.part(Kind.BMC).version,
                "Links": active_image("BMC"),
            },
            UPDATES: {
                "Actions": {"#UpdateService.SimpleUpdate": action},
                "MultipartHttpPushUri": UPLOAD,
                "Oem": {"Supermicro": {}},
            },
            ACTION_INFO: {"Parameters": parameters},
        }

    def task_body(self, task: Task) -> Json:
        name = TASK_NAMES[task.image.kind]
        return task.standard() | {"Name": name, "HidePayload": True, "Messages": [message("", task.error, "")]}

    def actions(self) -> Actions:
        return super().actions() | {
            ("POST", SIMPLE_UPDATE): self._fetch,
            ("POST", UPLOAD): self._upload,
            ("PATCH", self.bios_path): self.patch_settings,
        }

    def install(self, task: Task) -> Activity:
        kind = task.image.kind
        if kind is Kind.CARD and task.origin == SIMPLE_UPDATE:
            task.fail("The image is not for a component that SimpleUpdate supports.")
            return
        if kind is Kind.BIOS:
            flags = task.parameters.get("Oem", {}).get("Supermicro", {}).get("BIOS", {})
            self._loses_settings = not (flags.get("PreserveSETUPCONF") or flags.get("PreserveNVRAM"))
            if task.parameters.get(APPLY_TIME) == "OnReset":
                task.stage = Stage.SCHEDULED
                return
            self.host.power_off()
        yield from self.write(task)
        if kind is Kind.BMC:
            self.restart_bmc()

    def activate_at_start(self) -> None:
        if self.part(Kind.BIOS).pending and self._loses_settings:
            self.settings, self.pending_settings = dict(DEFAULT_SETTINGS), {}
        super().activate_at_start()

    def _resources(self) -> dict[str, Json]:
        resources = super()._resources()
        if not self.pending_settings:
            del resources[self.settings_path]["Attributes"]
        return resources

    def _fetch(self, call: Call) -> Reply:
        parameters, image = call.simple_update(self.mirror)
        require_known(parameters, "ImageURI", "TransferProtocol", "Targets", "Username", "Password", APPLY_TIME)
        for target in parameters.get("Targets", []):
            require_one_of("Targets", target, [it for it, kind in self._fetch_targets.items() if kind is image.kind])
        return self._update(call, parameters, image)

    def _upload(self, call: Call) -> Reply:
        parameters, image = call.upload()
        require_one_of("Targets", parameters.get("Targets"), [[self._upload_targets[image.kind]]])
        if parameters.get(APPLY_TIME) == "OnStartUpdateRequest":
            raise self.not_modelled("UpdateService.StartUpdate")
        require_one_of(APPLY_TIME, parameters.get(APPLY_TIME), ("Immediate", "OnReset"))
        return self._update(call, parameters, image)

    def _update(self, call: Call, parameters: Json, image: Image) -> Reply:
        if self.is_busy() or any(task.image.kind is image.kind for task in self.tasks_in(Stage.SCHEDULED)):
            text = "The firmware update was already in update mode."
            raise Refusal(400, "SMC.1.0.OemFirmwareAlreadyInUpdateMode", text)
        self.begin(task := self.add_task(image, call.path, parameters))
        accepted = message("SMC.1.0.OemSimpleupdateAcceptedMessage", f"Please also check {task.path}.", task.path)
        body = {"code": "Base.v1_10_3.Accepted", "@Message.ExtendedInfo": [accepted]}
        return reply(202, {"Accepted": body}, task.path)
