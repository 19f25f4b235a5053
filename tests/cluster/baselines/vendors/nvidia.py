"""A compute tray of NVIDIA's GB200. Each task says what activates its image."""

from tests.testbed.redfish import ROOT, SYSTEMS, Json, Reply, collection

from .bmcweb import GENERIC_NAME, Bmcweb
from .firmware import Component, Stage, Task
from .images import Kind
from .messages import APPLY_TIME, Call, Refusal, message, require_known, require_one_of
from .model import CHASSIS, MANAGERS, UPDATES, Actions, active_image, entry
from .timeline import Activity

UPLOAD = f"{UPDATES}/update-multipart"
BMC_CHASSIS, HGX_CHASSIS = f"{CHASSIS}/BMC_0", f"{CHASSIS}/HGX_Chassis_0"
BASEBOARD, HGX_MANAGER = f"{SYSTEMS}/HGX_Baseboard_0", f"{MANAGERS}/HGX_BMC_0"
AUX_RESET = f"{BMC_CHASSIS}/Actions/Oem/NvidiaChassis.AuxPowerReset"
AUX_RESET_INFO = f"{BMC_CHASSIS}/Oem/Nvidia/AuxPowerResetActionInfo"
AUX_RESET_TYPES = ("AuxPowerCycle", "AuxPowerCycleForce")
RESOLUTIONS = {
    Kind.BMC: "DC power cycle or AC power cycle",
    Kind.BIOS: "AC power cycle",
    Kind.CARD: "Medium-specific reset or DC power cycle or AC power cycle",
}


class Gb200(Bmcweb):
    name = "GB200"
    system_id, manager_id, chassis_id = "System_0", "BMC_0", "BMC_0"
    # The versions of each component are ordered as text.
    components = {
        Kind.BMC: Component("FW_BMC_0", "GB200Nvl-24.12-8", "GB200Nvl-25.06-2", ("FW_BMC_0",)),
        Kind.BIOS: Component("UEFI", "buildbrain-gcid-38635631", "buildbrain-gcid-39281046", ("HGX_FW_CPU_0",)),
        Kind.CARD: Component("HGX_FW_GPU_0", "97.00.72.00.00", "97.00.82.00.13", ("HGX_FW_GPU_0", "HGX_FW_GPU_1")),
    }

    def update_path(self) -> str:
        return UPLOAD

    def inventory(self) -> list[Json]:
        bios = self.part(Kind.BIOS)
        cpu = "02.03.13" if bios.version == self.components[Kind.BIOS].old else "02.04.01"
        return [
            entry("FW_BMC_0", GENERIC_NAME, self.part(Kind.BMC).version, BMC_CHASSIS),
            entry("HGX_FW_BMC_0", GENERIC_NAME, self.components[Kind.BMC].old, f"{CHASSIS}/HGX_BMC_0"),
            entry("HGX_FW_CPU_0", GENERIC_NAME, cpu, Updateable=False),
            *(entry(gpu.slot, GENERIC_NAME, gpu.version, Updateable=False) for gpu in self.parts_of(Kind.CARD)),
            entry("UEFI", "UEFI", bios.version, Updateable=False),
        ]

    def properties(self) -> dict[str, Json]:
        def manager(version: str, image: str) -> Json:
            return {"ManagerType": "BMC", "Model": "OpenBmc", "FirmwareVersion": version, "Links": active_image(image)}

        aux_reset = {"target": AUX_RESET, "@Redfish.ActionInfo": AUX_RESET_INFO}
        return {
            ROOT: {"Vendor": "NVIDIA", "Product": "GB200 NVL"},
            SYSTEMS: collection(self.system_path, BASEBOARD),
            self.system_path: self.boot_progress(),
            BASEBOARD: {"Manufacturer": "NVIDIA", "Model": "GB200 NVL"},
            MANAGERS: collection(self.manager_path, HGX_MANAGER),
            self.manager_path: manager(self.part(Kind.BMC).version, "FW_BMC_0"),
            HGX_MANAGER: manager(self.components[Kind.BMC].old, "HGX_FW_BMC_0"),
            CHASSIS: collection(BMC_CHASSIS, HGX_CHASSIS),
            BMC_CHASSIS: {"Actions": {"Oem": {"#NvidiaChassis.AuxPowerReset": aux_reset}}},
            AUX_RESET_INFO: {"Parameters": [{"Name": "ResetType", "AllowableValues": AUX_RESET_TYPES}]},
            HGX_CHASSIS: {},
            UPDATES: {
                "HttpPushUri": f"{UPDATES}/update",
                "MultipartHttpPushUri": UPLOAD,
                "MultipartHttpPushUri@Redfish.OperationApplyTimeSupport": {"SupportedValues": ["Immediate"]},
                "Oem": {"Nvidia": {"MultipartHttpPushUriOptions": {"UpdateOptionSupport": ["StageAndActivate"]}}},
            },
        }

    def details(self, task: Task) -> list[Json]:
        if task.error:
            return [message("ResourceEvent.1.0.ResourceErrorsDetected", task.error)]
        if not task.parts:
            return [message("NvidiaUpdate.1.0.ComponentUpdateSkipped", "The component image is identical.")]
        messages, version = [], task.image.version
        for device in [part.slot for part in task.parts if task.stage is Stage.DONE]:
            waits = message("Update.1.0.AwaitToActivate", f"Awaiting an action to activate {device}.", version, device)
            messages.append(message("Update.1.0.UpdateSuccessful", f"{device} was updated.", device, version))
            messages.append(waits | {"Resolution": RESOLUTIONS[task.image.kind]})
        return messages

    def actions(self) -> Actions:
        return super().actions() | {("POST", UPLOAD): self._upload, ("POST", AUX_RESET): self._reset_aux_power}

    def install(self, task: Task) -> Activity:
        is_forced, version = task.parameters.get("ForceUpdate"), task.image.version
        if task.parameters.get("Targets", []) != ([] if task.image.kind is Kind.BMC else [HGX_CHASSIS]):
            task.fail("No matching devices.")
        elif not is_forced and any(version < part.version for part in task.parts):
            task.fail("Component comparison stamp is lower than the firmware component comparison stamp in the FD.")
        elif not is_forced and all(version == part.version for part in task.parts):
            task.parts, task.stage = [], Stage.DONE
        else:
            yield from self.write(task)

    def activate_at_start(self) -> None:
        if self.host.is_cold:
            for gpu in self.parts_of(Kind.CARD):
                gpu.activate()

    def _upload(self, call: Call) -> Reply:
        parameters, image = call.upload()
        require_known(parameters, "Targets", "ForceUpdate", "Oem", APPLY_TIME)
        require_one_of(APPLY_TIME, parameters.get(APPLY_TIME, "Immediate"), ["Immediate"])
        if self.is_busy():
            raise Refusal(409, "Update.1.0.UpdateInProgress", "Another update is in progress.")
        return self.accept(self.add_task(image, call.path, parameters))

    def _reset_aux_power(self, call: Call) -> Reply:
        reset_type = call.json().get("ResetType")
        require_one_of("ResetType", reset_type, AUX_RESET_TYPES)
        if reset_type == "AuxPowerCycle" and self.host.is_on():
            raise Refusal(400, "Base.1.12.ChassisPowerStateOffRequired", "The chassis must be powered off.")
        self.timeline.start(self.cycle_ac())
        return Reply(204)
