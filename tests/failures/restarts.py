"""BMCs that restart during a deployment, and are not ready when they first respond again."""

import time
from email.message import Message

from testbed.checks import check
from testbed.processes import output
from testbed.redfish import ROOT, SESSIONS, Reply

from .lab import Lab
from .server import Interceptor, Server, refusal

# The time for which the BMC responds wrongly, from the first such response.
STARTING_SECONDS = 5


def deploy_through_restart(lab: Lab, starting: Interceptor) -> None:
    """The BMC restarts when it is to insert the ISO, and then responds with `starting`."""
    server = Server(lab).provide()
    has_restarted = False
    times: list[float] = []

    def intercept(method: str, target: str, headers: Message) -> Reply | None:
        nonlocal has_restarted
        if not has_restarted and target.endswith("InsertMedia"):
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
    check(server.disks["root"].build() == 1, "the disk does not have the image")


def deploy_survives_404_pages(lab: Lab) -> None:
    deploy_through_restart(lab, lambda *_: Reply(404, b"<html>Not Found</html>", {"Content-Type": "text/html"}))


def deploy_survives_rejected_login(lab: Lab) -> None:
    rejection = refusal(401, "Base.1.12.NoValidSession", "No valid session.")
    deploy_through_restart(lab, lambda _method, target, _: None if target.rstrip("/") == ROOT else rejection)


def deploy_survives_full_session_table(lab: Lab) -> None:
    def starting(_method: str, target: str, headers: Message) -> Reply | None:
        if "Authorization" in headers:
            return refusal(401, "Base.1.12.AccessDenied", "Basic authentication is switched off.")
        return refusal(503, "IDRAC.2.9.RAC0218", "All user sessions are in use.") if target == SESSIONS else None

    deploy_through_restart(lab, starting)


def deploy_survives_redirected_login(lab: Lab) -> None:
    redirect = Reply(301, headers={"Location": f"{SESSIONS}/"})
    deploy_through_restart(lab, lambda _method, target, _: redirect if target == SESSIONS else None)


CASES = [
    deploy_survives_rejected_login,
    deploy_survives_full_session_table,
    deploy_survives_404_pages,
    deploy_survives_redirected_login,
]
