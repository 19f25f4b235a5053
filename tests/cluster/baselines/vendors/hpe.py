"""HPE's iLO 7. It writes one image at a time, at once, and numbers its inventory anew at each start."""

from contextlib import ExitStack

from tests.testbed.redfish import ROOT, Json, Reply

from .firmware import Component, Part, Stage, Task
from .host import Phase
from .images import Kind, Mirror
from .messages import Call, Refusal, message, reply, require_known
from .model import INVENTORY, SIMPLE_UPDATE, UPDATES, Actions, Model, entry
from .timeline import Activity

MONITORS = f"{ROOT}/TaskService/TaskMonitors"
DEVICE_CLASSES = {Kind.BMC: "2f317b9d-c9e3-4d76-bff6-b9d0d085a952", Kind.BIOS: "aa148d2e-6e09-453e-bc6f-63baa5f5ccc4"}
VERSION_FORMATS = {Kind.BMC: "{} May 28 2025", Kind.BIOS: "U68 v{} (05/22/2025)", Kind.CARD: "{}"}
POST_STATES = {Phase.OFF: "PowerOff", Phase.POST: "InPost", Phase.LOADER: "InPostDiscoveryComplete"}
FLASH_STATES = {Stage.TRANSFER: "Uploading", Stage.WRITING: "Writing", Stage.DONE: "Complete", Stage.FAILED: "Error"}


class Ilo(Model):
    name = "iLO"
    components = {
        Kind.BMC: Component("iLO 7", "1.14.00", "1.16.00", ("System Board",)),
        Kind.BIOS: Component("System ROM", "1.40", "1.52", ("System Board",)),
        Kind.CARD: Component("ConnectX-6 100GE 1P NIC", "20.39.1002", "20.43.1014", ("PCI-E Slot 1", "PCI-E Slot 4")),
    }

    def __init__(self, owner: ExitStack, mirror: Mirror, number: int) -> None:
        super().__init__(owner, mirror, number)
        # The number of entries before the cards, which changes with each POST.
        self._supplies = 1 + number % 3
        self._has_found_cards = True

    def inventory(self) -> list[Json]:
        return [body for body, _ in self._entries()]

    def properties(self) -> dict[str, Json]:
        action = {"target": SIMPLE_UPDATE, "TransferProtocol@Redfish.AllowableValues": ["HTTP", "HTTPS"]}
        state = FLASH_STATES[self.tasks[-1].stage] if self.tasks else "Idle"
        return {
            ROOT: {"Vendor": "HPE", "Product": "ProLiant DL360 Gen12", "Oem": {"Hpe": {}}},
            self.system_path: {
                "Manufacturer": "HPE",
                "Model": "ProLiant DL360 Gen12",
                "BiosVersion": _shown(self.part(Kind.BIOS)),
                "BootProgress": {"LastState": "None"},
                "Oem": {"Hpe": {"PostState": POST_STATES.get(self.host.phase, "FinishedPost")}},
            },
            self.manager_path: {"Model": "iLO 7", "FirmwareVersion": _shown(self.part(Kind.BMC))},
            self.settings_path: {"Attributes": self.settings | self.pending_settings},
            UPDATES: {
                "Actions": {"#UpdateService.SimpleUpdate": action},
                "HttpPushUri": "/cgi-bin/uploadFile",
                "Oem": {"Hpe": {"State": state}},
            },
            **{f"{MONITORS}/{task.id}": self.task_body(task) for task in self.tasks},
        }

    def task_body(self, task: Task) -> Json:
        messages = [message("iLO.2.30.UpdateFailed", task.error)] if task.error else []
        return task.standard() | task.payload() | {"TaskMonitor": f"{MONITORS}/{task.id}", "Messages": messages}

    def actions(self) -> Actions:
        return super().actions() | {("POST", SIMPLE_UPDATE): self._update}

    def install(self, task: Task) -> Activity:
        if task.image.kind is Kind.CARD and not self._has_found_cards:
            task.fail("No device was found for the image.")
            return
        yield from self.write(task)
        if task.image.kind is Kind.BMC:
            self._has_found_cards = False
            self.restart_bmc()

    def post(self) -> Activity:
        yield from super().post()
        self._supplies, self._has_found_cards = self._supplies % 3 + 1, True

    def patch_settings(self, call: Call) -> Reply:
        if self.host.phase is Phase.POST:
            raise Refusal(400, "iLO.2.30.UnableToModifyDuringSystemPOST", "The server is in POST.")
        return super().patch_settings(call)

    def _update(self, call: Call) -> Reply:
        parameters, image = call.simple_update(self.mirror)
        require_known(parameters, "ImageURI", "TransferProtocol", "Username", "Password", "Targets")
        if self.is_busy():
            raise Refusal(400, "iLO.2.30.FirmwareFlashAlreadyInProgress", "A firmware flash is already in progress.")
        cards = {f"{INVENTORY}/{body['Id']}": it for body, it in self._entries() if it and it.kind is Kind.CARD}
        targets = [target.rstrip("/") for target in parameters.get("Targets", [])]
        if targets and (image.kind is not Kind.CARD or not cards.keys() >= set(targets)):
            raise Refusal(400, "iLO.2.30.NonPLDMUpdateableTargetURI", "A target cannot be updated by PLDM.")
        self.begin(task := self.add_task(image, call.path, parameters, [cards[it] for it in targets] or None))
        return reply(202, self.task_body(task), f"{MONITORS}/{task.id}")

    def _entries(self) -> list[tuple[Json, Part | None]]:
        def row(part: Part) -> tuple[str, str, str, Part | None]:
            return self.components[part.kind].name, _shown(part), part.slot, part

        bios = self.part(Kind.BIOS)
        redundant = VERSION_FORMATS[Kind.BIOS].format(bios.previous or "1.20")
        rows = [row(self.part(Kind.BMC)), row(bios), ("Redundant System ROM", redundant, "System Board", None)]
        rows += [("Power Supply Firmware", "2.00", f"Bay {bay + 1}", None) for bay in range(self._supplies)]
        rows += map(row, self.parts_of(Kind.CARD))
        entries = []
        for number, (name, version, place, part) in enumerate(rows, 1):
            oem = {"DeviceContext": place, "DeviceClass": DEVICE_CLASSES.get(part.kind) if part else None}
            entries.append((entry(str(number), name, version, Oem={"Hpe": oem}), part))
        return entries


def _shown(part: Part) -> str:
    return VERSION_FORMATS[part.kind].format(part.version)
