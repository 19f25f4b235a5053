"""BMCs that restart during an operation, and are not ready when they first respond again."""

import json
import time
from email.message import Message

from tests.testbed.checks import check, check_contains
from tests.testbed.processes import output
from tests.testbed.redfish import ROOT, SESSIONS, SYSTEM, Bmc, Reply, collection

from .boot_faults import hang
from .lab import Lab
from .repairs import TASK, add_update_service, update_step
from .server import MANAGER, WAIT, Interceptor, Server, refusal, reply

# The time for which the BMC responds wrongly, from the first such response.
STARTING_SECONDS = 5
DRIVES = f"{MANAGER}/VirtualMedia"


def deploy_through_restart(server: Server, starting: Interceptor, *, after_write: bool = False) -> None:
    """The BMC restarts at the ISO's insertion or after the write, and responds with `starting`."""
    server.provide()
    has_restarted = False
    times: list[float] = []

    def intercept(method: str, target: str, headers: Message) -> Reply | None:
        nonlocal has_restarted
        if not has_restarted and (has_image(server) if after_write else target.endswith("InsertMedia")):
            has_restarted = True
            server.bmc.drop_sessions()
            raise ConnectionResetError
        if not has_restarted or (times and time.monotonic() > times[0] + STARTING_SECONDS):
            return None
        if response := starting(method, target, headers):
            times.append(time.monotonic())
        return response

    server.bmc.intercept = intercept
    output(server.deploy())
    check(times, "the BMC never responded wrongly")
    check(has_image(server), "the disk does not have the image")
    check(server.media["CD"] is None, "the deploy ISO is still inserted")


def has_image(server: Server) -> bool:
    return server.disks["root"].build() == 1


def deploy_survives_404_pages(lab: Lab) -> None:
    page = Reply(404, b"<html>Not Found</html>", {"Content-Type": "text/html"})
    deploy_through_restart(Server(lab), lambda *_: page)


def deploy_survives_rejected_login(lab: Lab) -> None:
    rejection = refusal(401, "Base.1.12.NoValidSession", "No valid session.")
    deploy_through_restart(Server(lab), lambda _method, target, _: None if target.rstrip("/") == ROOT else rejection)


def deploy_survives_full_session_table(lab: Lab) -> None:
    def starting(_method: str, target: str, headers: Message) -> Reply | None:
        if "Authorization" in headers:
            return refusal(401, "Base.1.12.AccessDenied", "Basic authentication is switched off.")
        return refusal(503, "IDRAC.2.9.RAC0218", "All user sessions are in use.") if target == SESSIONS else None

    deploy_through_restart(Server(lab), starting)


def deploy_survives_redirected_login(lab: Lab) -> None:
    redirect = Reply(301, headers={"Location": f"{SESSIONS}/"})
    deploy_through_restart(Server(lab), lambda _method, target, _: redirect if target == SESSIONS else None)


def list_no_drives(_method: str, target: str, _: Message) -> Reply | None:
    if target == DRIVES:
        return reply(200, collection())
    return reply(404, {}) if target.startswith(DRIVES) else None


def deploy_survives_missing_drives_at_insertion(lab: Lab) -> None:
    deploy_through_restart(Server(lab), list_no_drives)


def deploy_survives_missing_drives_after_write(lab: Lab) -> None:
    deploy_through_restart(Server(lab), list_no_drives, after_write=True)


def deploy_survives_missing_identity(lab: Lab) -> None:
    server = Server(lab)
    anonymous = misreport(server, UUID="00000000-0000-0000-0000-000000000000", SerialNumber="")
    deploy_through_restart(server, anonymous, after_write=True)


def misreport(server: Server, **properties: str) -> Interceptor:
    """Replaces properties of the system in the BMC's responses."""

    def intercept(method: str, target: str, headers: Message) -> Reply | None:
        if (method, target) != ("GET", SYSTEM):
            return None
        response = Bmc.respond(server.bmc, method, target, headers, b"")
        return reply(200, json.loads(response.body) | properties) if response.status == 200 else response

    return intercept


def active_server_reported_off(lab: Lab) -> Server:
    """Returns a running server whose BMC reports `Off` until it gets a reset request."""
    server = Server(lab).provide()
    output(server.deploy())
    off = misreport(server, PowerState="Off")

    def intercept(method: str, target: str, headers: Message) -> Reply | None:
        if target.endswith("ComputerSystem.Reset"):
            server.bmc.intercept = lambda *_: None
        return off(method, target, headers)

    server.bmc.intercept = intercept
    return server


def undeploy_stops_machine_reported_off(lab: Lab) -> None:
    server = active_server_reported_off(lab)
    output(server.order("undeploy"))
    check(not server.is_on(), f"the machine still runs {server.running.value}")


def reboot_restarts_machine_reported_off(lab: Lab) -> None:
    server = active_server_reported_off(lab)
    starts = len(server.bmc_starts)
    lab.cli("node", "power", "reboot", server.name, *WAIT)
    check(len(server.bmc_starts) == starts + 1, "the machine was not restarted")


def active_server_with_starting_bmc(lab: Lab, *options: str) -> Server:
    """Returns a running server whose BMC reports `Off` and refuses resets for a while."""
    server = Server(lab).provide(*options)
    output(server.deploy())
    off = misreport(server, PowerState="Off")
    ready_at = time.monotonic() + STARTING_SECONDS

    def intercept(method: str, target: str, headers: Message) -> Reply | None:
        if time.monotonic() > ready_at:
            return None
        if target.endswith("ComputerSystem.Reset"):
            return refusal(503, "Base.1.12.ServiceTemporarilyUnavailable", "The service is starting.")
        return off(method, target, headers)

    server.bmc.intercept = intercept
    return server


def power_off_stops_machine_of_starting_bmc(lab: Lab) -> None:
    for target in "off", "soft-off":
        server = active_server_with_starting_bmc(lab)
        lab.cli("node", "power", target, server.name, *WAIT)
        check(not server.is_on(), f"the machine still runs after `power {target}`")


def reboot_without_power_off_waits_for_starting_bmc(lab: Lab) -> None:
    server = active_server_with_starting_bmc(lab, "--disable-power-off=true")
    starts = len(server.bmc_starts)
    lab.cli("node", "power", "reboot", server.name, *WAIT)
    check(len(server.bmc_starts) == starts + 1, "the machine was not restarted")


def deploy_finds_new_cd_drive(lab: Lab) -> None:
    """The drive that the conductor remembers takes only USB sticks now."""
    server = Server(lab).provide()
    server.media, server.faulty_boot = {"USBStick": None}, hang
    server.bmc.extra[f"{DRIVES}/USBStick"] = {"MediaTypes": ["CD"]}
    server.begin_deployment()
    lab.wait_until(server.is_on, f"{server.name} to start")
    lab.cli("node", "abort", server.name)
    lab.wait_until(lambda: server.media["USBStick"] is None, "the ISO to be ejected")
    server.media, server.faulty_boot = server.media | {"CD": None}, None
    server.bmc.extra.clear()
    output(server.deploy())


def update_fails_if_staged_task_is_lost(lab: Lab) -> None:
    check_lost_task_fails(lab, reply(404, {}))


def update_fails_if_staged_task_is_empty(lab: Lab) -> None:
    check_lost_task_fails(lab, reply(200, {}))


def check_lost_task_fails(lab: Lab, after_restart: Reply) -> None:
    server = Server(lab)
    add_update_service(server)
    staged = [{"MessageId": "Update.1.0.AwaitToActivate", "Message": "Awaiting a reset."}]
    server.bmc.extra[TASK] = {"TaskState": "Pending", "Messages": staged}
    accept_update = server.bmc.intercept
    starts_at_update: list[int] = []

    def intercept(method: str, target: str, headers: Message) -> Reply | None:
        if response := accept_update(method, target, headers):
            starts_at_update.append(len(server.bmc_starts))
        elif target == TASK and len(server.bmc_starts) > starts_at_update[0]:
            return after_restart
        return response

    server.bmc.intercept = intercept
    server.enroll("--driver-info=bmc_apply_timeout=1")
    output(server.order("clean", f"--plugin-steps={json.dumps([update_step(lab)])}"), status=1)
    check_contains(json.dumps(server.status()), "NOT_APPLIED", "the node's status")


CASES = [
    deploy_survives_rejected_login,
    deploy_survives_full_session_table,
    deploy_survives_404_pages,
    deploy_survives_redirected_login,
    deploy_survives_missing_drives_at_insertion,
    deploy_survives_missing_drives_after_write,
    deploy_survives_missing_identity,
    deploy_finds_new_cd_drive,
    undeploy_stops_machine_reported_off,
    reboot_restarts_machine_reported_off,
    update_fails_if_staged_task_is_lost,
    update_fails_if_staged_task_is_empty,
    power_off_stops_machine_of_starting_bmc,
    reboot_without_power_off_waits_for_starting_bmc,
]
