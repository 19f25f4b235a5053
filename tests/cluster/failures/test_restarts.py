"""BMCs that restart during an operation, and are not ready when they first respond again."""

import json
import time

import pytest

from tests.testbed.processes import output
from tests.testbed.redfish import ROOT, SESSIONS, SYSTEM, Bmc, Reply, collection

from .boot_faults import hang
from .firmware import TASK, add_update_service, update_step
from .server import MANAGER, WAIT, refusal, reply

pytestmark = [pytest.mark.full(shard=4), pytest.mark.parallel]

# The time for which the BMC responds wrongly, from the first such response.
STARTING_SECONDS = 5
DRIVES = f"{MANAGER}/VirtualMedia"


def deploy_through_restart(server, starting, *, after_write=False):
    """The BMC restarts at the ISO's insertion or after the write, and responds with `starting`."""
    server.provide()
    has_restarted = False
    times: list[float] = []

    def intercept(method, target, headers):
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
    assert times, "the BMC never responded wrongly"
    assert has_image(server), "the disk does not have the image"
    assert server.media["CD"] is None, "the deploy ISO is still inserted"


def has_image(server):
    return server.disks["root"].build() == 1


def test_deploy_survives_404_pages(server):
    page = Reply(404, b"<html>Not Found</html>", {"Content-Type": "text/html"})
    deploy_through_restart(server, lambda *_: page)


def test_deploy_survives_rejected_login(server):
    rejection = refusal(401, "Base.1.12.NoValidSession", "No valid session.")
    deploy_through_restart(server, lambda _method, target, _: None if target.rstrip("/") == ROOT else rejection)


def test_deploy_survives_full_session_table(server):
    def starting(_method, target, headers):
        if "Authorization" in headers:
            return refusal(401, "Base.1.12.AccessDenied", "Basic authentication is switched off.")
        return refusal(503, "IDRAC.2.9.RAC0218", "All user sessions are in use.") if target == SESSIONS else None

    deploy_through_restart(server, starting)


def test_deploy_survives_redirected_login(server):
    redirect = Reply(301, headers={"Location": f"{SESSIONS}/"})
    deploy_through_restart(server, lambda _method, target, _: redirect if target == SESSIONS else None)


def list_no_drives(_method, target, _):
    if target == DRIVES:
        return reply(200, collection())
    return reply(404, {}) if target.startswith(DRIVES) else None


def test_deploy_survives_missing_drives_at_insertion(server):
    deploy_through_restart(server, list_no_drives)


def test_deploy_survives_missing_drives_after_write(server):
    deploy_through_restart(server, list_no_drives, after_write=True)


def test_deploy_survives_missing_identity(server):
    anonymous = misreport(server, UUID="00000000-0000-0000-0000-000000000000", SerialNumber="")
    deploy_through_restart(server, anonymous, after_write=True)


def misreport(server, **properties):
    """Replaces properties of the system in the BMC's responses."""

    def intercept(method, target, headers):
        if (method, target) != ("GET", SYSTEM):
            return None
        response = Bmc.respond(server.bmc, method, target, headers, b"")
        return reply(200, json.loads(response.body) | properties) if response.status == 200 else response

    return intercept


def deploy_and_report_off(server):
    """The BMC of the running server reports `Off` until it gets a reset request."""
    output(server.provide().deploy())
    off = misreport(server, PowerState="Off")

    def intercept(method, target, headers):
        if target.endswith("ComputerSystem.Reset"):
            server.bmc.intercept = lambda *_: None
        return off(method, target, headers)

    server.bmc.intercept = intercept


def test_undeploy_stops_machine_reported_off(server):
    deploy_and_report_off(server)
    output(server.order("undeploy"))
    assert not server.is_on(), f"the machine still runs {server.running.value}"


def test_reboot_restarts_machine_reported_off(server, cluster):
    deploy_and_report_off(server)
    starts = len(server.bmc_starts)
    cluster.cli("node", "power", "reboot", server.name, *WAIT)
    assert len(server.bmc_starts) == starts + 1, "the machine was not restarted"


def deploy_and_restart_bmc(server, *options):
    """The BMC of the running server reports `Off` and refuses resets for a while."""
    output(server.provide(*options).deploy())
    off = misreport(server, PowerState="Off")
    ready_at = time.monotonic() + STARTING_SECONDS

    def intercept(method, target, headers):
        if time.monotonic() > ready_at:
            return None
        if target.endswith("ComputerSystem.Reset"):
            return refusal(503, "Base.1.12.ServiceTemporarilyUnavailable", "The service is starting.")
        return off(method, target, headers)

    server.bmc.intercept = intercept


@pytest.mark.parametrize("target", ["off", "soft-off"])
def test_power_off_stops_machine_of_starting_bmc(server, cluster, target):
    deploy_and_restart_bmc(server)
    cluster.cli("node", "power", target, server.name, *WAIT)
    assert not server.is_on()


def test_reboot_without_power_off_waits_for_starting_bmc(server, cluster):
    deploy_and_restart_bmc(server, "--disable-power-off=true")
    starts = len(server.bmc_starts)
    cluster.cli("node", "power", "reboot", server.name, *WAIT)
    assert len(server.bmc_starts) == starts + 1, "the machine was not restarted"


def test_deploy_finds_new_cd_drive(server, cluster):
    """The drive that the conductor remembers takes only USB sticks now."""
    server.provide()
    server.media, server.faulty_boot = {"USBStick": None}, hang
    server.bmc.extra[f"{DRIVES}/USBStick"] = {"MediaTypes": ["CD"]}
    server.begin_deployment()
    cluster.wait_until(server.is_on, f"{server.name} to start")
    cluster.cli("node", "abort", server.name)
    cluster.wait_until(lambda: server.media["USBStick"] is None, "the ISO to be ejected")
    server.media, server.faulty_boot = server.media | {"CD": None}, None
    server.bmc.extra.clear()
    output(server.deploy())


@pytest.mark.parametrize("after_restart", [reply(404, {}), reply(200, {})], ids=["lost", "empty"])
def test_update_fails_without_staged_task(server, room, after_restart):
    add_update_service(server)
    staged = [{"MessageId": "Update.1.0.AwaitToActivate", "Message": "Awaiting a reset."}]
    server.bmc.extra[TASK] = {"TaskState": "Pending", "Messages": staged}
    accept_update = server.bmc.intercept
    starts_at_update: list[int] = []

    def intercept(method, target, headers):
        if response := accept_update(method, target, headers):
            starts_at_update.append(len(server.bmc_starts))
        elif target == TASK and len(server.bmc_starts) > starts_at_update[0]:
            return after_restart
        return response

    server.bmc.intercept = intercept
    server.enroll("--driver-info=bmc_apply_timeout=1")
    output(server.order("clean", f"--plugin-steps={json.dumps([update_step(room)])}"), status=1)
    assert "NOT_APPLIED" in json.dumps(server.status())
