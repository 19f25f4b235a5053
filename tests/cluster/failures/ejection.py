"""The deploy ISO is ejected however its operation ends, and an operator's medium is not."""

from tests.testbed.checks import check, wait_until
from tests.testbed.processes import output

from .lab import Lab
from .logs import failed_server
from .server import WAIT, Server

# The ejection after a failure follows the end of the operation.
EJECTION_SECONDS = 30
# With fast track, the agent keeps running after a cleaning.
NO_FAST_TRACK = "--driver-info=fast_track=false"


def check_ejected(server: Server) -> None:
    check(any(it.path.endswith("InsertMedia") for it in server.bmc.requests), "no ISO was inserted")
    wait_until(lambda: server.media["CD"] is None, f"the ISO of {server.name} to be ejected", EJECTION_SECONDS)


def cleaning_ejects_iso(lab: Lab) -> None:
    server = Server(lab).enroll(NO_FAST_TRACK)
    output(server.order("clean", "--clean-step=erase_devices_metadata"))
    check_ejected(server)


def failure_ejects_iso(lab: Lab) -> None:
    check_ejected(failed_server(lab))


def abort_ejects_iso(lab: Lab) -> None:
    server = Server(lab).provide()
    server.begin_stalled_deployment()
    lab.cli("node", "abort", server.name)
    check_ejected(server)


def reboot_keeps_medium_mounted_at_bmc(lab: Lab) -> None:
    server = Server(lab).enroll(NO_FAST_TRACK)
    output(server.order("clean", "--clean-step=erase_devices_metadata"))
    check_ejected(server)
    url = server.media["CD"] = lab.publish(bytes(2048), name="firmware.iso")
    lab.cli("node", "power", "reboot", server.name, *WAIT)
    check(server.media["CD"] == url, "the operator's medium was ejected")


CASES = [cleaning_ejects_iso, failure_ejects_iso, abort_ejects_iso, reboot_keeps_medium_mounted_at_bmc]
