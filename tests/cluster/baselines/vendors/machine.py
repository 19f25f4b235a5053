"""A server and its BMC, without Redfish: writes images, activates them, and records the damage."""

from collections import Counter
from collections.abc import Mapping
from contextlib import ExitStack
from itertools import count
from typing import ClassVar

from tests.testbed.redfish import Json

from .firmware import INITIAL_SETTINGS, Component, Part, Stage, Task
from .host import Host
from .images import Image, Kind
from .timeline import TICK_SECONDS, Activity, Timeline

TRANSFER_SECONDS, WRITE_SECONDS = 1, 3
# A BMC that was told to restart still responds for a moment, which a client may mistake for its return.
LINGER_SECONDS, AWAY_SECONDS = 2, 6


class Machine:
    components: ClassVar[Mapping[Kind, Component]]
    keeps_tasks_across_restart: ClassVar[bool] = False

    def __init__(self, owner: ExitStack) -> None:
        # What would have harmed a real machine.
        self.faults: list[str] = []
        self.flashes: Counter[Kind] = Counter()
        # While it is set, a write that has begun does not end.
        self.holds_writes = False
        self.timeline = Timeline(owner, self.faults)
        self.host = Host(self.timeline, self.post, self._on_power_change)
        self.parts = [Part(kind, slot, it.old) for kind, it in self.components.items() for slot in it.slots]
        self.settings = dict(INITIAL_SETTINGS)
        self.pending_settings: dict[str, str] = {}
        self.tasks: list[Task] = []
        self.task_numbers = count()
        self.is_away = False

    def parts_of(self, kind: Kind) -> list[Part]:
        return [part for part in self.parts if part.kind is kind]

    def part(self, kind: Kind) -> Part:
        return self.parts_of(kind)[0]

    def tasks_in(self, stage: Stage) -> list[Task]:
        return [task for task in self.tasks if task.stage is stage]

    def is_busy(self) -> bool:
        return any(task.is_active for task in self.tasks)

    def task_id(self, number: int) -> str:
        return str(number)

    def add_task(self, image: Image, origin: str, parameters: Json, parts: list[Part] | None = None) -> Task:
        """Without `parts`, the image is for all that it fits."""
        parts = self.parts_of(image.kind) if parts is None else parts
        self.tasks.append(Task(self.task_id(next(self.task_numbers)), image, parts, origin, parameters))
        return self.tasks[-1]

    def begin(self, task: Task) -> None:
        def run() -> Activity:
            yield TRANSFER_SECONDS
            yield from self.install(task)

        task.activity = self.timeline.start(run())

    def install(self, task: Task) -> Activity:
        """What the BMC does with an image once it has it."""
        yield from self.write(task)

    def write(self, task: Task) -> Activity:
        task.stage = Stage.WRITING
        self.flashes[task.image.kind] += 1
        while self.holds_writes:
            yield TICK_SECONDS
        yield WRITE_SECONDS
        if task.stage is Stage.WRITING:
            task.stage = Stage.DONE
            for part in task.parts:
                part.pending = task.image.version

    def post(self) -> Activity:
        """What the firmware does at each start of the server."""
        for task in self.tasks_in(Stage.SCHEDULED):
            yield from self.write(task)
        self.activate_at_start()
        self.apply_settings()

    def activate_at_start(self) -> None:
        for part in self.parts:
            if part.kind is not Kind.BMC:
                part.activate()

    def apply_settings(self) -> None:
        self.settings |= self.pending_settings
        self.pending_settings = {}

    def restart_bmc(self, after_seconds: float = LINGER_SECONDS) -> None:
        self.host.cost.bmc_restarts += 1

        def run() -> Activity:
            yield after_seconds
            yield from self.go_away()

        self.timeline.start(run())

    def cycle_ac(self) -> Activity:
        """Leaves the server off."""
        self.host.cost.ac_cycles += 1
        yield LINGER_SECONDS
        self.host.power_off()
        yield from self.go_away()
        for part in self.parts:
            part.activate()

    def go_away(self) -> Activity:
        """The BMC's restart."""
        self._interrupt([task for task in self.tasks if task.is_active], "the BMC was restarted")
        self.is_away = True
        yield AWAY_SECONDS
        self.part(Kind.BMC).activate()
        if not self.keeps_tasks_across_restart:
            self.tasks, self.task_numbers = [], count()
        self.is_away = False

    def _on_power_change(self, change: str) -> None:
        self._interrupt(self.tasks_in(Stage.WRITING), f"the server was {change}")

    def _interrupt(self, tasks: list[Task], cause: str) -> None:
        for task in tasks:
            self.faults.append(f"{cause} during the update of its {task.image.kind}")
            self.timeline.cancel(task.activity)
            task.fail("The update was interrupted.")
