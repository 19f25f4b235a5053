"""Upstream OpenBMC with one update daemon for each device, so every upload needs its target."""

import hashlib
from contextlib import ExitStack

from tests.testbed.redfish import Json, Reply

from .bmcweb import GENERIC_NAME, Bmcweb
from .firmware import Component, Part, Task
from .images import Kind, Mirror
from .messages import APPLY_TIME, Call, Refusal, require_known, require_one_of
from .model import INVENTORY, UPDATES, Actions, active_image, entry
from .timeline import TICK_SECONDS, Activity

UPLOAD = f"{UPDATES}/update"
# How long the BIOS updater waits for the server to be off.
TRANSITION_SECONDS = 10


class OpenBmc(Bmcweb):
    name = "OpenBMC"
    system_id, manager_id, chassis_id = "system", "bmc", "chassis"
    # A device's Id is its configured name and a random number, so a runbook can only give the name.
    components = {
        Kind.BMC: Component("bmc", "2.15.0", "2.18.0"),
        Kind.BIOS: Component("bios", "3A14", "3B02", ("HostSPIFlash",)),
        Kind.CARD: Component("OcpNic", "28.39.1002", "28.43.1014", ("OcpNic",)),
    }

    def __init__(self, owner: ExitStack, mirror: Mirror, number: int) -> None:
        super().__init__(owner, mirror, number)
        self._suffixes = {kind: self.random.randrange(10_000) for kind in self.components}

    def update_path(self) -> str:
        return UPLOAD

    def inventory(self) -> list[Json]:
        purposes = {Kind.BMC: ("BMC", self.manager_path), Kind.BIOS: ("Host", self.bios_path), Kind.CARD: ("Other", "")}
        entries = []
        for part in self.parts:
            purpose, related = purposes[part.kind]
            entries.append(entry(self._id(part), GENERIC_NAME, part.version, related, Description=f"{purpose} image"))
        return entries

    def properties(self) -> dict[str, Json]:
        bmc = self.part(Kind.BMC)
        manager = {"Model": "OpenBmc", "FirmwareVersion": bmc.version, "Links": active_image(self._id(bmc))}
        return {
            self.system_path: {"BiosVersion": self.part(Kind.BIOS).version} | self.boot_progress(),
            self.manager_path: manager,
            UPDATES: {"HttpPushUri": UPLOAD, "MultipartHttpPushUri": UPLOAD},
        }

    def actions(self) -> Actions:
        return super().actions() | {("POST", UPLOAD): self._upload}

    def install(self, task: Task) -> Activity:
        kind = task.image.kind
        restores_power = kind is Kind.BIOS and self.host.is_on()
        if restores_power:
            self.host.shut_down()
            for _ in range(round(TRANSITION_SECONDS / TICK_SECONDS)):
                if self.host.is_on():
                    yield TICK_SECONDS
            if self.host.is_on():
                task.fail("The host did not power off.")
                return
        yield from self.write(task)
        self._suffixes[kind] = self.random.randrange(10_000)
        if restores_power:
            self.host.power_on()
        if task.parameters.get(APPLY_TIME) == "Immediate":
            if kind is Kind.BMC:
                self.restart_bmc()
            elif kind is Kind.CARD:
                self.part(kind).activate()

    def activate_at_start(self) -> None:
        # A new BIOS sends the BMC a new table of attributes.
        if self.part(Kind.BIOS).pending:
            self.pending_settings = {}
        super().activate_at_start()

    def go_away(self) -> Activity:
        yield from super().go_away()
        self._suffixes = {kind: self.random.randrange(10_000) for kind in self.components}

    def _id(self, part: Part) -> str:
        if part.kind is Kind.BMC:
            return hashlib.sha512(part.version.encode()).hexdigest()[:8]
        return f"{part.slot}_{self._suffixes[part.kind]}"

    def _upload(self, call: Call) -> Reply:
        if not call.headers.get_boundary():
            raise self.not_modelled("an upload without a form")
        parameters, image = call.upload()
        require_known(parameters, "Targets", APPLY_TIME)
        require_one_of(APPLY_TIME, parameters.get(APPLY_TIME, "OnReset"), ("Immediate", "OnReset"))
        kinds = {f"{INVENTORY}/{self._id(part)}": part.kind for part in self.parts} | {self.manager_path: Kind.BMC}
        targets = parameters.get("Targets", [])
        if len(targets) > 1 or not kinds.keys() >= set(targets):
            raise Refusal(400, "Base.1.12.PropertyValueFormatError", "The value for Targets is of a wrong format.")
        if not targets or kinds[targets[0]] is not image.kind or self.is_busy():
            raise Refusal(500, "Base.1.12.InternalError", "The request failed due to an internal service error.")
        return self.accept(self.add_task(image, call.path, parameters))
