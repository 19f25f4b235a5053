"""Boots that take longer than `boot_seconds`. A machine that makes progress keeps its power."""

import json
import re
import time
from urllib.parse import urljoin

from model.disks import image
from model.server import serve
from tests.testbed.checks import check
from tests.testbed.web import Response

from .boot_faults import hang
from .lab import Lab
from .server import Server, refusal

BOOT_SECONDS = 10
# A file is read at one range a second, which takes twice the boot time.
RANGES = [{"Range": f"bytes={start}-{start + 1023}"} for start in range(0, 2 * BOOT_SECONDS * 1024, 1024)]
# Longer than the conductor waits for an image before it boots the machine.
ORIGIN_DELAY_SECONDS = 4


def begin_boot(server: Server, *options: str) -> Server:
    """Returns when the machine is on. The caller then sends its requests."""
    server.provide(f"--driver-info=boot_seconds={BOOT_SECONDS}", *options)
    server.faulty_boot = hang
    server.begin_deployment()
    server.lab.wait_until(server.is_on, f"{server.name} to start")
    return server


def read_slowly(server: Server, url: str) -> None:
    for headers in RANGES:
        check(len(server.fetch(url, headers)) == 1024 or was_cut(server), f"{url} was not served")
        time.sleep(1)


def was_cut(server: Server) -> bool:
    return len(server.bmc_starts) > 1 or not server.is_on()


def end_uncut_boot(server: Server) -> None:
    has_lost_power = was_cut(server)
    server.lab.attempt("node", "abort", server.name)
    check(not has_lost_power, f"the power was cut during the boot:\n{server.logs('--source=conductor')}")


def boot_survives_head_requests(lab: Lab) -> None:
    """Socket buffers would hold the whole of this small ISO, so the BMC reads it in ranges."""
    server = begin_boot(Server(lab))
    url = server.media["CD"] or ""
    for headers in RANGES * 3:
        server.fetch(url, headers, method="HEAD")
    read_slowly(server, url)
    end_uncut_boot(server)


def boot_survives_iso_of_other_conductor(lab: Lab) -> None:
    """A BMC keeps the URL of a conductor that was drained."""
    server = begin_boot(Server(lab))
    read_slowly(server, (server.media["CD"] or "").replace(lab.http_url, lab.other_http_url))
    end_uncut_boot(server)


def boot_survives_ramdisk_of_other_conductor(lab: Lab) -> None:
    server = begin_boot(Server(lab), "--boot-interface=ipxe")
    url = f"{lab.other_http_url}/v1/boot.ipxe?mac={server.board.mac}"

    def ramdisks() -> list[str]:
        return re.findall(r"(?m)^initrd --name \S+ (\S+)", server.fetch(url).decode())

    lab.wait_until(ramdisks, "a boot script with a ramdisk")
    read_slowly(server, urljoin(url, ramdisks()[0]))
    end_uncut_boot(server)


def boot_survives_unreadable_bmc(lab: Lab) -> None:
    server, stage = begin_boot(Server(lab)), "PCIResourceConfigStarted"
    busy = refusal(503, "Base.1.12.ServiceTemporarilyUnavailable", "The service is starting.")
    # The conductor must have seen the power-on, or it would still be starting the machine.
    lab.wait_until(lambda: "booting:" in server.logs(), "the first reading of the boot")
    server.bmc.intercept = lambda *_: busy
    time.sleep(2 * BOOT_SECONDS)
    server.reported["BootProgress"] = {"LastState": stage}
    server.bmc.intercept = lambda *_: None
    lab.wait_until(lambda: was_cut(server) or stage in server.logs(), "the next reading of the boot")
    end_uncut_boot(server)


def stalled_early_boot_shows_cause(lab: Lab) -> None:
    """The first try is the boot during the image's preparation."""
    server, content = Server(lab), image(7)

    def respond(*_: object) -> Response:
        time.sleep(ORIGIN_DELAY_SECONDS)
        return Response(200, content)

    server.deploy_options = lab.image_options(content) | {"image": f"{serve(lab, respond)}/os.raw"}
    begin_boot(server)
    lab.wait_until(lambda: len(server.bmc_starts) > 1, "the second try")
    # The cause arrives with the conductor's next heartbeat.
    lab.wait_until(lambda: "likely cause" in json.dumps(server.status()), "a cause")
    status = server.status()
    lab.attempt("node", "abort", server.name)
    is_second_try = len(server.bmc_starts) == 2 and "boot 2" not in json.dumps(status)
    check(is_second_try, f"the node shows no cause during the second try: {status}")


CASES = [
    boot_survives_unreadable_bmc,
    boot_survives_head_requests,
    boot_survives_iso_of_other_conductor,
    boot_survives_ramdisk_of_other_conductor,
    stalled_early_boot_shows_cause,
]
