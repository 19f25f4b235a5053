"""Requests of clients that have only the REST API, which must not leave a node failed."""

import json
from email.message import Message

from tests.testbed.checks import check, check_contains
from tests.testbed.processes import output
from tests.testbed.redfish import ROOT, Json, Reply, collection, link

from .lab import Lab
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


def update_step(lab: Lab) -> Json:
    settings = [{"component": "bios", "url": lab.publish(bytes(range(256)) * 16, name="bios.bin")}]
    return {"interface": "firmware", "step": "update", "args": {"settings": settings}}


def update_to_installed_firmware_succeeds(lab: Lab) -> None:
    server = Server(lab)
    updates = add_update_service(server)
    server.enroll("--driver-info=bmc_apply_timeout=1")
    step = update_step(lab)
    for count in 1, 2:
        lab.rest("PUT", f"/v1/nodes/{server.name}/states/provision", {"target": "clean", "clean_steps": [step]})
        server.wait_for_operation()
        status = server.status()
        check(len(updates) == count, f"the BMC got {len(updates)} updates for {count} requests")
        check(status["provision_state"] == "manageable" and not status.get("failed"), f"the node has {status}")
        notes = [note for it in status["plan"]["steps"] for note in it.get("notes", [])]
        check_contains(json.dumps(notes), "version unchanged", "the notes of the steps")


def accept_machine_repairs_replaced_board(lab: Lab) -> None:
    server = Server(lab).provide()
    server.install_board()
    output(server.deploy(), status=1)
    check_contains(server.status()["last_error"], "accept-machine", "last_error")
    path = f"/v1/nodes/{server.name}"
    lab.rest("POST", f"{path}/vendor_passthru?method=accept_machine", {"port_addresses": [server.board.mac]})
    ports = [it["address"] for it in lab.rest("GET", f"{path}/ports")["ports"]]
    check(ports == [server.board.mac], f"the node has the ports {ports}")
    output(server.deploy())
    check(server.disks["root"].build() == 1, "the disk does not have the image")
    check(not server.status().get("failed"), "the node is still failed")


CASES = [update_to_installed_firmware_succeeds, accept_machine_repairs_replaced_board]
