"""The deploy ISO is ejected however its operation ends, and an operator's medium is not."""

import pytest

from tests.testbed.checks import wait_until
from tests.testbed.processes import output

from .server import WAIT

pytestmark = [pytest.mark.full(shard=4), pytest.mark.parallel]

# The ejection after a failure follows the end of the operation.
EJECTION_SECONDS = 30
# With fast track, the agent keeps running after a cleaning.
NO_FAST_TRACK = "--driver-info=fast_track=false"


def check_ejected(server):
    assert any(it.path.endswith("InsertMedia") for it in server.bmc.requests), "no ISO was inserted"
    wait_until(lambda: server.media["CD"] is None, f"the ISO of {server.name} to be ejected", EJECTION_SECONDS)


def test_cleaning_ejects_iso(server):
    server.enroll(NO_FAST_TRACK)
    output(server.order("clean", "--clean-step=erase_devices_metadata"))
    check_ejected(server)


def test_failure_ejects_iso(server):
    server.fail_deployment()
    check_ejected(server)


def test_abort_ejects_iso(server, cluster):
    server.provide()
    server.begin_stalled_deployment()
    cluster.cli("node", "abort", server.name)
    check_ejected(server)


def test_reboot_keeps_medium_mounted_at_bmc(server, cluster, room):
    server.enroll(NO_FAST_TRACK)
    output(server.order("clean", "--clean-step=erase_devices_metadata"))
    check_ejected(server)
    url = server.media["CD"] = room.publish(bytes(2048), name="firmware.iso")
    cluster.cli("node", "power", "reboot", server.name, *WAIT)
    assert server.media["CD"] == url, "the operator's medium was ejected"
