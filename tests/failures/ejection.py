"""The deploy ISO is ejected however its operation ends."""

from testbed.checks import check, wait_until
from testbed.processes import output

from .lab import Lab
from .logs import failed_server
from .server import Server

# The ejection after a failure follows the end of the operation.
EJECTION_SECONDS = 30


def check_ejected(server: Server) -> None:
    check(any(it.path.endswith("InsertMedia") for it in server.bmc.requests), "no ISO was inserted")
    wait_until(lambda: server.media["CD"] is None, f"the ISO of {server.name} to be ejected", EJECTION_SECONDS)


def cleaning_ejects_iso(lab: Lab) -> None:
    server = Server(lab).enroll()
    output(server.order("clean", "--clean-step=erase_devices_metadata"))
    check_ejected(server)


def failure_ejects_iso(lab: Lab) -> None:
    check_ejected(failed_server(lab))


def abort_ejects_iso(lab: Lab) -> None:
    server = Server(lab).provide()
    server.begin_stalled_deployment()
    lab.cli("node", "abort", server.name)
    check_ejected(server)


CASES = [cleaning_ejects_iso, failure_ejects_iso, abort_ejects_iso]
