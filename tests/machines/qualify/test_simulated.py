"""Tests on a machine whose agent is a process, and whose test system is played by this file."""

import hashlib
import itertools
import json
import re
import shutil
import signal
import struct
import tempfile
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from http.client import HTTPException
from pathlib import Path

import pytest

from tests.testbed import web
from tests.testbed.checks import check_contains
from tests.testbed.cluster import BIN
from tests.testbed.processes import Process, kill, run
from tests.testbed.redfish import SYSTEM, Reply, collection, link
from tests.testbed.vm.disks import MIB
from tests.testbed.vm.server import MAC

from .candidate import BOOT, DEPLOY, ERASE, MEDIUM_PASSWORD, SPARE, UUID, Candidate

pytestmark = pytest.mark.full(shard=7)

OWN_MEDIUM = f"http://owner:{MEDIUM_PASSWORD}@images.example/tools.iso"
HOSTS = (f"127.9.0.{it}" for it in itertools.count(100))
MIRROR_SUPERBLOCK = MIB + 4096


class Simulated(Candidate):
    """It starts powered on, with a boot override and a medium of its owner's."""

    def __init__(self, lab, ramdisk):
        super().__init__(lab, ramdisk, "Legacy", next(HOSTS), web.LOOPBACK)
        self._is_on = True
        self.boot |= {"Target": "Pxe", "Enabled": "Continuous"}
        self.media["CD"] = OWN_MEDIUM
        self.boots: list[str] = []
        self.has_network = True
        self.corrupts = False
        self._agent: Process | None = None
        for serial, path in self.disks.items():
            path.with_suffix(".udev").write_text(f"E:ID_SERIAL_SHORT={serial}\n")

    def power_off(self) -> None:
        super().power_off()
        if self._agent:
            kill(self._agent)

    def start(self, target: str) -> None:
        self.boots.append(target)
        # The services are gone after an interrupt.
        with suppress(OSError, HTTPException):
            if target == "Cd" and self.host in (url := self.media["CD"] or ""):
                iso = web.request("GET", url).body
                if self.has_network:
                    self._start_agent(iso)
        if target == "Hdd" and not self.is_spare_untouched():
            threading.Thread(target=self._run_test_system, daemon=True).start()

    def _start_agent(self, iso: bytes) -> None:
        text = iso[iso.index(b"api_urls https") :][:4096].decode(errors="replace")
        settings = dict(re.findall(r"(\w+) (\S+)", text))
        memory = Path(tempfile.mkdtemp(dir=self.dir))
        (memory / "boot-token").write_text(settings["token"])
        options = [f"--api-url={settings['api_urls']}", f"--ca-sha256={settings['ca_sha256']}"]
        options += [f"--state-dir={memory}", f"--mac={MAC}", f"--system-uuid={UUID}"]
        options += [f"--disk={it}" for it in self.disks.values()]
        self._agent = self.lab.spawn("agent", [BIN / "bessemer-agent", *options])

    def _run_test_system(self) -> None:
        table = json.loads(run("sfdisk", "--json", self.disks[SPARE]))["partitiontable"]["partitions"]
        with self.disks[SPARE].open("rb") as disk:
            disk.seek(table[0]["start"] * 512)
            system = disk.read(table[0]["size"] * 512)
            disk.seek(table[2]["start"] * 512)
            drive = disk.read(MIB)
        digest = hashlib.sha256(system[1:] if self.corrupts else system).hexdigest()
        report = re.findall(rb"http://[\d.:]+/read-back/\w+", system)[0].decode()
        self.on_event("the test system boots")
        with suppress(OSError, HTTPException):
            web.request("POST", f"{report}/{digest}/removed")
            web.request("POST", re.findall(rb"http://[\d.:]+/v1/booted/[\w/-]+", drive)[0].decode())


def test_consent(lab, ramdisk):
    """Each level prints the next, and nothing happens without the right serial number."""
    server = Simulated(lab, ramdisk)
    before = server.state()
    for options, reason in {
        "--yes": "unexpected argument",
        "--reboot OTHER": "the machine behind this BMC is",
        "--reboot ''": "needs a serial number",
        f"--overwrite {SPARE}": "--reboot",
        f"{BOOT} --overwrite ''": "needs a serial number",
        f"{BOOT} --erase {SPARE}": "--overwrite",
        f"{DEPLOY} --erase DATA0815": "the same disk",
        f"{BOOT} --archive password": "cannot create",
        f"{BOOT} --driver-info boot_second=9": "did you mean",
    }.items():
        result = server.qualify(options)
        assert result.status == 2 and not result.files, f"`{options}` was not refused:\n{result.page}"
        check_contains(result.errors, reason, options)
    keys = ["redfish_username=admin", "redfish_password=@password", "console_ssh_hostkey=ssh-ed25519 AAAA"]
    result = server.run(["qualify", server.bmc.url, *(f"--driver-info={it}" for it in keys)]).expect()
    assert set(keys) <= set(result.next_command()), f"the next command lacks a key:\n{result.page}"
    result = server.qualify().expect()
    assert all(it.is_harmless for it in server.bmc.requests), "a change was sent without consent"

    result = server.run(result.next_command()).expect(saying=f"--overwrite {SPARE}")
    server.qualify(f"{BOOT} --overwrite SPARE").expect("disk protection", saying="no disk with this serial")
    twin = server.disks[""].with_suffix(".udev")
    twin.write_text(f"E:ID_SERIAL_SHORT={SPARE.lower()}\n")
    server.qualify(ERASE).expect("disk protection", saying="shares its serial number")
    twin.unlink()
    assert server.is_spare_untouched(), "a disk was written without consent"

    result = server.run(result.next_command()).expect(saying=f"--erase {SPARE}")
    assert not server.is_spare_erased(), "nothing was written"
    check_contains("".join(result.files.values()), "write_image: resumed", "the archive")
    result = server.run(result.next_command()).expect(saying="bessemer init")
    assert server.is_spare_erased() and "erase-report.json" in result.files, "the disk was not erased"
    server.expect_state(before)


def test_failures(lab, ramdisk):
    """A failure names its cause, and does not stop the checks that can do without it."""

    def refuse(server: Candidate, part: str, status: int) -> None:
        body = json.dumps({"error": {"message": f"Not with this licence: {part}"}}).encode()
        server.on_event = lambda event: Reply(status, body) if part in event else None

    server = Simulated(lab, ramdisk)
    before = server.state()
    refuse(server, "GracefulShutdown", 400)
    server.qualify(ERASE).expect("shutdown", saying="Not with this licence")
    assert not server.boots, "the machine was restarted"
    refuse(server, "deploy-isos", 400)
    server.qualify(ERASE).expect("agent boot", saying="needs: agent boot")
    server.expect_state(before)

    refuse(server, '"Hdd"', 400)
    server.qualify(ERASE).expect("deployment", saying="Not with this licence")
    assert server.is_spare_erased(), "the erasure did not follow the failed deployment"
    server.expect_state(before)

    refuse(server, OWN_MEDIUM, 400)
    server.corrupts = True
    server.qualify(DEPLOY).expect("read-back", "restoration", saying="the medium in virtual drive CD")
    server.expect_state(before | {"CD": None})

    server.boot["Enabled"] = "Once"
    server.has_network = False
    server.qualify(f"{BOOT} --driver-info boot_seconds=2").expect("agent boot", "restoration", saying="Pxe (Once)")
    assert server.boots[-1] == "None" and server.is_on(), f"the restart has booted {server.boots[-1]}"

    def replace_machine(event: str) -> None:
        if "ForceOff" in event and server.boots:
            server.bmc.extra[SYSTEM] = {"UUID": UUID[:-4] + "beef", "SerialNumber": "OTHER77"}

    server = Simulated(lab, ramdisk)
    server.on_event = replace_machine
    result = server.qualify(BOOT)
    assert result.rows()["restoration"] == "failed" and "another machine" in result.page, result.page
    assert not server.is_on(), "the other machine was powered on"

    server.bmc.login = ("admin", "another")
    server.bmc.requests.clear()
    server.qualify(ERASE).expect("probe", saying="401")
    assert sum(it.status == 401 for it in server.bmc.requests) <= 2, "the wrong password was repeated"


def test_odd_bmc(lab, ramdisk):
    """Storage that answers 500 delays no level, and a log entry's vendor property is not archived."""
    server = Simulated(lab, ramdisk)
    before = server.state()
    storage, logs = f"{SYSTEM}/Storage", f"{SYSTEM}/LogServices"
    entry = link(f"{logs}/1/Entries/1") | {"Id": "1", "Created": "2026-11-27T20:45:40Z", "Severity": "OK"}
    entry |= {"EntryType": "Oem", "Message": "Login succeeded.", "Oem": {"Supermicro": {"User": "marker(ADMIN)"}}}
    server.bmc.extra |= {
        SYSTEM: {"Storage": link(storage), "LogServices": link(logs)},
        logs: collection(f"{logs}/1"),
        f"{logs}/1": {"Entries": link(f"{logs}/1/Entries")},
        f"{logs}/1/Entries": {"Members": [entry]},
    }
    server.bmc.broken = frozenset([storage])
    start = time.monotonic()
    read = server.qualify().expect(saying=BOOT)
    # A conductor retries a transient error for five minutes.
    assert time.monotonic() - start < 150, f"the level `read` waited for Storage:\n{read.errors}"
    check_contains(read.files["tree-before.json"], entry["Created"], "the recording")
    assert any(it.status == 500 for it in server.bmc.requests), "Storage was not read"
    for result in read, server.qualify(DEPLOY).expect(saying=f"--erase {SPARE}"):
        assert not (found := [name for name, it in result.files.items() if "marker" in it]), f"{found} name the user"
    server.expect_state(before)


def test_timeout(lab, ramdisk):
    """`--timeout` ends the wait for a machine without a network, whose likely cause is shown meanwhile."""
    server = Simulated(lab, ramdisk)
    server.has_network = False
    before = server.state()
    result = server.qualify(f"{BOOT} --timeout 60s").expect("agent boot")
    checks = json.loads(result.files["report.json"])["checks"]
    seconds = next(it["seconds"] for it in checks if it["check"] == "agent boot")
    assert 60 <= seconds < 90, f"the check took {seconds} s"
    waiting = result.errors.partition("checking: agent boot")[2].partition("restor")[0]
    check_contains(waiting, "the ramdisk was loaded, but nothing has called from it", "the progress")
    assert server.boots == ["Cd", "Pxe"], f"it has booted {server.boots}"
    server.expect_state(before)


def test_old_mirror(lab, ramdisk):
    """A software mirror is overwritten by the printed command, and only if that names both members."""
    server = Simulated(lab, ramdisk)
    others, twin = server.disks, server.dir / "disk-twin"
    server.disks = members = {SPARE: others.pop(SPARE), "TWIN4712": twin}
    twin.with_suffix(".udev").write_text("E:ID_SERIAL_SHORT=TWIN4712\n")
    for number, path in enumerate(members.values()):
        with path.open("wb") as disk:
            disk.truncate(320 * MIB)
            disk.seek(MIRROR_SUPERBLOCK)
            disk.write(_mirror_superblock(number))
        run("sfdisk", "--quiet", path, stdin="label: gpt\n,\n")

    def intact() -> list[bool]:
        return [_mirror_superblock(number) in it.read_bytes() for number, it in enumerate(members.values())]

    command = server.qualify(BOOT).expect(saying=f"--overwrite {SPARE} --overwrite TWIN4712").next_command()
    # The consent does not extend to disks outside the array.
    server.disks = members | others
    before = server.state()
    server.qualify(DEPLOY).expect("disk protection", saying="TWIN4712")
    assert intact() == [True, True], "a member was written without consent for the other"
    server.expect_state(before)

    server.run(command).expect()
    assert intact() == [False, False], f"the members that keep their metadata: {intact()}"
    server.expect_state(before | {"TWIN4712": server.state()["TWIN4712"]})


def _mirror_superblock(member: int) -> bytes:
    """Returns mdadm's metadata 1.2 for one of the two members of a RAID 1."""
    block = bytearray(260)
    # The magic number, version, array id, name, level, size and number of members.
    struct.pack_into("<II8x16s32s8xI4xQ4xI", block, 0, 0xA92B4EFC, 1, b"0123456789abcdef", b"old-host:0", 1, 65536, 2)
    # The data's offset and size, the superblock's offset, and the member's number.
    struct.pack_into("<QQQ8xI", block, 128, 2048, 65536, 8, member)
    # The number of roles, and each member's.
    struct.pack_into("<I32xHH", block, 220, 2, 0, 1)
    total = sum(struct.unpack("<65I", block))
    struct.pack_into("<I", block, 216, (total + (total >> 32)) & 0xFFFFFFFF)
    return bytes(block)


def test_interrupts(lab, ramdisk):
    """A signal at each check, and during each changing request, leaves the machine as it was."""
    server = Simulated(lab, ramdisk)
    events: list[str] = []
    server.on_event = events.append
    server.qualify(ERASE).expect()
    kinds = [kind for it in events if (kind := _kind(it))]
    assert len(kinds) > 30, f"too few points for an interrupt: {kinds}"
    signals = itertools.cycle([signal.SIGINT, signal.SIGTERM, signal.SIGHUP])
    with ThreadPoolExecutor(3) as pool:
        runs = [
            pool.submit(_interrupt, Simulated(lab, ramdisk), kind, kinds[: index + 1].count(kind), next(signals))
            for index, kind in enumerate(kinds)
        ]
    for each in runs:
        each.result()
    print(f"  interrupted at {len(runs)} points")


def _kind(event: str) -> str:
    """The part of an event that every run has. Empty for the progress of steps, which is sampled."""
    found = re.match(r"checking: .*|rest\w+ the .*|recording .*|the test .*|(POST|PATCH) \S+", event)
    return found[0] if found else ""


def _interrupt(server: Simulated, kind: str, occurrence: int, number: signal.Signals) -> None:
    before = server.state()
    seen = itertools.count(1)

    def on_event(event: str) -> None:
        if _kind(event) == kind and next(seen) == occurrence:
            server.process.send_signal(number)
            # The request takes effect after the signal.
            time.sleep(0.5)

    server.on_event = on_event
    result = server.qualify(ERASE)
    context = f"{number.name} at `{kind}` {occurrence}:\n{result.page}{result.errors}"
    assert "interrupted" in result.errors and "failed" not in result.rows().values(), context
    assert result.status == 1 or "not_run" not in result.rows().values(), context
    server.expect_state(before, context)
    assert server.boots[-1:] in ([], ["Pxe"]), f"it runs {server.boots[-1:]} after {context}"
    assert result.rows()["deployment"] != "not_run" or server.is_spare_untouched(), f"written after {context}"
    shutil.rmtree(server.dir)
