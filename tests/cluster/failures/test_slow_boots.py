"""Boots that take longer than `boot_seconds`. A machine that makes progress keeps its power."""

import json
import re
import time
from urllib.parse import urljoin

import pytest

from tests.testbed.web import Response

from ..model.disks import image
from ..model.server import serve
from .boot_faults import hang
from .server import refusal

pytestmark = [pytest.mark.full(shard=4), pytest.mark.parallel]

BOOT_SECONDS = 10
# A file is read at one range a second, which takes twice the boot time.
RANGES = [{"Range": f"bytes={start}-{start + 1023}"} for start in range(0, 2 * BOOT_SECONDS * 1024, 1024)]
# Longer than the conductor waits for an image before it boots the machine.
ORIGIN_DELAY_SECONDS = 4


def begin_boot(server, *options):
    """Returns when the machine is on. The caller then sends its requests."""
    server.provide(f"--driver-info=boot_seconds={BOOT_SECONDS}", *options)
    server.faulty_boot = hang
    server.begin_deployment()
    server.cluster.wait_until(server.is_on, f"{server.name} to start")


def read_slowly(server, url):
    for headers in RANGES:
        assert len(server.fetch(url, headers)) == 1024 or was_cut(server), f"{url} was not served"
        time.sleep(1)


def was_cut(server):
    return len(server.bmc_starts) > 1 or not server.is_on()


def end_uncut_boot(server):
    has_lost_power = was_cut(server)
    server.room.attempt("node", "abort", server.name)
    assert not has_lost_power, f"the power was cut during the boot:\n{server.logs('--source=conductor')}"


def test_boot_survives_head_requests(server):
    """Socket buffers would hold the whole of this small ISO, so the BMC reads it in ranges."""
    begin_boot(server)
    url = server.media["CD"] or ""
    for headers in RANGES * 3:
        server.fetch(url, headers, method="HEAD")
    read_slowly(server, url)
    end_uncut_boot(server)


def test_boot_survives_iso_of_other_conductor(server, room):
    """A BMC keeps the URL of a conductor that was drained."""
    begin_boot(server)
    read_slowly(server, (server.media["CD"] or "").replace(room.http_url, room.other_http_url))
    end_uncut_boot(server)


def test_boot_survives_ramdisk_of_other_conductor(server, cluster, room):
    begin_boot(server, "--boot-interface=ipxe")
    url = f"{room.other_http_url}/v1/boot.ipxe?mac={server.board.mac}"

    def ramdisks():
        return re.findall(r"(?m)^initrd --name \S+ (\S+)", server.fetch(url).decode())

    cluster.wait_until(ramdisks, "a boot script with a ramdisk")
    read_slowly(server, urljoin(url, ramdisks()[0]))
    end_uncut_boot(server)


def test_boot_survives_unreadable_bmc(server, cluster):
    begin_boot(server)
    stage = "PCIResourceConfigStarted"
    busy = refusal(503, "Base.1.12.ServiceTemporarilyUnavailable", "The service is starting.")
    # The conductor must have seen the power-on, or it would still be starting the machine.
    cluster.wait_until(lambda: "booting:" in server.logs(), "the first reading of the boot")
    server.bmc.intercept = lambda *_: busy
    time.sleep(2 * BOOT_SECONDS)
    server.reported["BootProgress"] = {"LastState": stage}
    server.bmc.intercept = lambda *_: None
    cluster.wait_until(lambda: was_cut(server) or stage in server.logs(), "the next reading of the boot")
    end_uncut_boot(server)


def test_stalled_early_boot_shows_cause(server, cluster, room):
    """The first try is the boot during the image's preparation."""
    content = image(7)

    def respond(*_):
        time.sleep(ORIGIN_DELAY_SECONDS)
        return Response(200, content)

    server.deploy_options = room.image_options(content) | {"image": f"{serve(cluster, respond)}/os.raw"}
    begin_boot(server)
    cluster.wait_until(lambda: len(server.bmc_starts) > 1, "the second try")
    # The cause arrives with the conductor's next heartbeat.
    cluster.wait_until(lambda: "likely cause" in json.dumps(server.status()), "a cause")
    status = server.status()
    room.attempt("node", "abort", server.name)
    is_second_try = len(server.bmc_starts) == 2 and "boot 2" not in json.dumps(status)
    assert is_second_try, f"the node shows no cause during the second try: {status}"
