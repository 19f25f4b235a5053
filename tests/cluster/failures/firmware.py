"""A BMC's update service."""

from email.message import Message

from tests.testbed.redfish import ROOT, Json, Reply, collection, link

from .room import Room
from .server import Server, reply

UPDATES = f"{ROOT}/UpdateService"
INVENTORY = f"{UPDATES}/FirmwareInventory"
SIMPLE_UPDATE = f"{UPDATES}/Actions/UpdateService.SimpleUpdate"
TASK = f"{ROOT}/TaskService/Tasks/1"


def add_update_service(server: Server) -> list[str]:
    """Each update succeeds, and leaves the version as it is. Returns the list of requests."""
    updates: list[str] = []
    task = {"TaskState": "Completed", "TaskStatus": "OK"}
    actions = {"#UpdateService.SimpleUpdate": {"target": SIMPLE_UPDATE}}
    server.bmc.extra |= {
        ROOT: {"UpdateService": link(UPDATES)},
        UPDATES: {"FirmwareInventory": link(INVENTORY), "Actions": actions},
        INVENTORY: collection(f"{INVENTORY}/BIOS"),
        f"{INVENTORY}/BIOS": {"Version": "2.4"},
        TASK: task,
    }
    server.reported["BiosVersion"] = "2.4"

    def intercept(method: str, target: str, _: Message) -> Reply | None:
        if (method, target) != ("POST", SIMPLE_UPDATE):
            return None
        updates.append(target)
        return reply(202, link(TASK) | {"TaskState": "Running"}, Location=TASK)

    server.bmc.intercept = intercept
    return updates


def update_step(room: Room) -> Json:
    settings = [{"component": "bios", "url": room.publish(bytes(range(256)) * 16, name="bios.bin")}]
    return {"interface": "firmware", "step": "update", "args": {"settings": settings}}
