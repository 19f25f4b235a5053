"""What upstream OpenBMC and NVIDIA's fork of its Redfish server share. Both take only uploads."""

from tests.testbed.redfish import ROOT, Json, Reply

from .firmware import Stage, Task
from .host import Phase
from .messages import message, reply
from .model import Model

MONITORS = f"{ROOT}/TaskService/TaskMonitors"
BOOT_STATES = {Phase.OFF: "None", Phase.POST: "MemoryInitializationStarted", Phase.LOADER: "OSBootStarted"}
# The name of nearly every member of FirmwareInventory.
GENERIC_NAME = "Software Inventory"


class Bmcweb(Model):
    has_action_info = True

    def boot_progress(self) -> Json:
        return {"BootProgress": {"LastState": BOOT_STATES.get(self.host.phase, "OSRunning")}}

    def details(self, task: Task) -> list[Json]:
        """The messages between the start of a task and its end."""
        return []

    def task_body(self, task: Task) -> Json:
        messages = [message("TaskEvent.1.0.TaskStarted", f"The task with Id '{task.id}' has started.", task.id)]
        messages += self.details(task)
        if task.stage is Stage.DONE:
            messages.append(message("TaskEvent.1.0.TaskCompletedOK", f"The task with Id '{task.id}' has completed."))
        if task.stage is Stage.FAILED:
            messages.append(message("TaskEvent.1.0.TaskAborted", f"The task with Id '{task.id}' has been aborted."))
        return task.standard() | task.payload() | {"TaskMonitor": f"{MONITORS}/{task.id}", "Messages": messages}

    def accept(self, task: Task) -> Reply:
        self.begin(task)
        body = {key: task.standard()[key] for key in ("@odata.id", "Id", "TaskState", "TaskStatus")}
        return reply(202, body, f"{MONITORS}/{task.id}")

    def _read(self, path: str) -> Reply:
        for task in self.tasks:
            if path == f"{MONITORS}/{task.id}":
                return reply(202, task.standard()) if task.is_active else Reply(204)
        return super()._read(path)
