"""Machines from which no agent reaches the conductor."""

import re
import ssl
import threading
from collections.abc import Callable
from contextlib import suppress
from email.message import Message
from urllib.parse import urljoin

from tests.testbed.redfish import SYSTEM

from .row import Fault, Row
from .server import Server

# Each fault is complete before the BMC responds to the reset, so a busy host needs no more time.
BOOT_SECONDS = 2

# Held by a machine that reads the conductor's ramdisk, because one row hides that file.
_ramdisk_lock = threading.RLock()


def boots(boot: Callable[[Server], object], *options: str, stage: str = "", **driver_info: str) -> Fault:
    """Replaces the machine's boot. Its BMC then reports `stage` as the boot progress."""

    def faulty_boot(server: Server) -> None:
        boot(server)
        if stage:
            server.reported["BootProgress"] = {"LastState": stage}

    def fault(server: Server) -> None:
        server.faulty_boot = faulty_boot
        server.set(*options, boot_seconds=BOOT_SECONDS, **driver_info)

    return fault


def boots_by_ipxe(boot: Callable[[Server], object]) -> Fault:
    return boots(boot, "--boot-interface=ipxe")


def hang(_: Server) -> None:
    pass


def read_iso(server: Server) -> bytes:
    return server.fetch(server.media["CD"] or "")


def read_iso_start(server: Server) -> None:
    server.fetch(server.media["CD"] or "", {"Range": "bytes=0-32767"})


def drop_medium(server: Server) -> None:
    read_iso_start(server)
    server.media["CD"] = None


def copy_iso_at_insertion(server: Server) -> None:
    """The BMC fetches the whole ISO before the power-on, and the machine does not boot it."""

    def intercept(method: str, target: str, _: Message) -> None:
        if (method, target) == ("PATCH", SYSTEM) and server.media["CD"]:
            read_iso(server)

    server.bmc.intercept = intercept
    boots(hang)(server)


def turn_off(server: Server) -> None:
    server.loses_power = True


def read_script(server: Server, query: str = "") -> str:
    return server.fetch(f"{server.room.http_url}/v1/boot.ipxe?mac={server.board.mac}{query}").decode()


def read_ramdisk(server: Server) -> None:
    with _ramdisk_lock:
        for path in re.findall(r"(?m)^(?:kernel|initrd) --name \S+ (\S+)", read_script(server)):
            server.fetch(urljoin(f"{server.room.http_url}/v1/", path))


def read_missing_ramdisk(server: Server) -> None:
    path = server.room.ramdisk_dir / "initramfs.zst"
    with _ramdisk_lock:
        hidden = path.rename(path.with_suffix(".hidden"))
        try:
            read_ramdisk(server)
        finally:
            hidden.rename(path)


def distrust_iso_server(server: Server) -> None:
    def boot(_: Server) -> None:
        with suppress(ssl.SSLCertVerificationError):
            read_iso(server)

    boots(boot, external_http_url=server.room.https_url)(server)


def use_shared_iso(boot: Callable[[Server], object]) -> Fault:
    """An ISO of another server has no boot token, so only the hardware identifies the node."""
    return lambda server: boots(boot, deploy_iso=server.room.publish(bytes(2048), name="deploy.iso"))(server)


def run_agent(server: Server) -> None:
    """Returns when the agent has logged its first line, which is about a failed attempt."""
    token = re.search(rb"token (\S+)", read_iso(server))
    server.boot_agent(token[1] if token else b"")
    server.cluster.wait_until(lambda: server.cluster.log(f"agent-{server.name}"), "the agent's first attempt")


def block_conductor(server: Server) -> None:
    server.firewall = server.room.conductor_firewall
    boots(run_agent)(server)


def present_unknown_hardware(server: Server) -> None:
    other = server.new_board()
    server.agent_options |= {"mac": other.mac, "system-uuid": other.uuid}
    use_shared_iso(run_agent)(server)


def present_other_uuid(server: Server) -> None:
    server.agent_options["system-uuid"] = server.new_board().uuid
    use_shared_iso(run_agent)(server)


def trust_other_authority(server: Server) -> None:
    server.cluster.cli("pki", "init", "--dir=other-pki")
    server.agent_options["ca-file"] = str(server.cluster.dir / "other-pki/ca.pem")
    boots(run_agent)(server)


ROWS = [
    Row("iso-never-fetched", boots(hang), "the BMC never fetched the ISO"),
    Row("iso-start-fetched", boots(read_iso_start), "the BMC reaches the ISO, but the machine did not boot it"),
    Row("other-system-booted", boots(read_iso_start, stage="OSRunning"), "booted another system than the ISO"),
    Row("medium-dropped", boots(drop_medium), "the BMC has dropped the ISO"),
    Row("stuck-in-self-test", boots(hang, stage="MemoryInitializationStarted"), "has not finished its self-test"),
    Row("in-firmware-setup", boots(hang, stage="SetupEntered"), "waits in its firmware's setup"),
    Row("turns-itself-off", boots(turn_off), "the machine did not stay on"),
    Row("iso-without-network", boots(read_iso), "the ramdisk was loaded, but nothing has called from it"),
    Row("iso-copied-before-start", copy_iso_at_insertion, "the BMC copied the ISO before the start"),
    Row("shared-iso-silent", use_shared_iso(hang), "check that the BMC can fetch deploy_iso"),
    Row("conductor-blocked", block_conductor, "the agent found its node, but cannot reach the conductor"),
    Row("conflicting-identity", present_other_uuid, "has a MAC address or the system UUID of node"),
    Row("unknown-mac", present_unknown_hardware, "the agent runs, but matches no node", is_exclusive=True),
    Row("bmc-handshake", distrust_iso_server, "the BMC's TLS handshake for the ISO fails", is_exclusive=True),
    Row("agent-handshake", trust_other_authority, "the agent's TLS handshake fails", is_exclusive=True),
    Row("http-boot-silent", boots(hang, "--boot-interface=http"), "the machine did not boot the ramdisk"),
    Row("script-never-requested", boots_by_ipxe(hang), "the machine never requested its boot script"),
    Row("script-without-ramdisk", boots_by_ipxe(read_script), "got its boot script, but no ramdisk"),
    Row("script-for-other-cpu", boots_by_ipxe(lambda it: read_script(it, "&arch=arm64")), "no ramdisk for arm64"),
    Row("ramdisk-file-missing", boots_by_ipxe(read_missing_ramdisk), "could not serve a boot file (status 404)"),
    Row("ramdisk-silent", boots_by_ipxe(read_ramdisk), "the ramdisk was loaded, but nothing has called from it"),
]
