"""A used server with three disks, and the command that qualifies it."""

import hashlib
import json
import os
import shlex
import subprocess
import tarfile
import tempfile
import threading
from collections.abc import Callable
from dataclasses import dataclass
from email.message import Message
from pathlib import Path

from tests.testbed.checks import check
from tests.testbed.cluster import BIN
from tests.testbed.processes import run
from tests.testbed.redfish import SESSIONS, SYSTEM, Bmc, Json, Reply, System, collection, link
from tests.testbed.vm.disks import MIB
from tests.testbed.vm.lab import Lab
from tests.testbed.vm.server import MAC

SERIAL = "EX7Q2K9"
UUID = "6f1c2a9e-0b7d-4c35-9a41-5d2e8c7b3f10"
SPARE = "SPARE4711"
LOGIN = "admin", "Tr0ub4dor-3"
MEDIUM_PASSWORD = "c0rrect-h0rse"
BOOT = f"--reboot {SERIAL}"
DEPLOY = f"{BOOT} --overwrite {SPARE}"
ERASE = f"{DEPLOY} --erase {SPARE}"
TIMEOUT_SECONDS = 1200


@dataclass(frozen=True)
class Result:
    status: int
    page: str
    errors: str
    # The archive's files.
    files: dict[str, str]

    def rows(self) -> dict[str, str]:
        return {it["check"]: it["result"] for it in json.loads(self.files["report.json"])["checks"]}

    def expect(self, *failed: str, saying: str = "") -> "Result":
        """Exactly these checks have failed."""
        check(self.status == int(bool(failed)), f"exit status {self.status}:\n{self.page}{self.errors}")
        found = tuple(name for name, result in self.rows().items() if result == "failed")
        check(found == failed and saying in self.page, f"expected {failed} and `{saying}`:\n{self.page}")
        return self

    def next_command(self) -> list[str]:
        return shlex.split(self.page.splitlines()[-1])[1:]


class WatchedBmc(Bmc["Candidate"]):
    # The paths that answer every read with 500.
    broken: frozenset[str] = frozenset()

    def respond(self, method: str, target: str, headers: Message, body: bytes) -> Reply:
        is_change = method != "GET" and not target.startswith(SESSIONS)
        reply = self.system.on_event(f"{method} {target} {body.decode()}") if is_change else None
        return reply or super().respond(method, target, headers, body)

    def _read(self, path: str) -> Reply:
        return Reply(500) if path in self.broken else super()._read(path)

    def session_count(self) -> int:
        return len(self._tokens)


class Candidate(System):
    """Subclasses implement `start`."""

    def __init__(self, lab: Lab, ramdisk: Path, mode: str, host: str, bmc_host: str) -> None:
        super().__init__(mode)
        self.lab, self.ramdisk, self.host = lab, ramdisk, host
        self.dir = Path(tempfile.mkdtemp(dir=self.lab.dir))
        self.disks = {name: self._disk(name, mib) for name, mib in (("DATA0815", 8), (SPARE, 320), ("", 8))}
        (self.dir / "password").write_text(LOGIN[1])
        (self.dir / "tmp").mkdir()
        # Gets each changing request, and each line of progress. Its reply replaces the BMC's.
        self.on_event: Callable[[str], Reply | None] = lambda _: None
        self.bmc = WatchedBmc(self.lab, self, host=bmc_host, login=LOGIN, has_managers=True)
        self.bmc.extra[f"{SYSTEM}/EthernetInterfaces"] = collection(f"{SYSTEM}/EthernetInterfaces/1")
        self.bmc.extra[f"{SYSTEM}/EthernetInterfaces/1"] = {"MACAddress": MAC}

    def _disk(self, serial: str, mib: int) -> Path:
        path = self.dir / f"disk-{serial}"
        path.write_bytes(b"" if serial == SPARE else os.urandom(2 * MIB))
        os.truncate(path, mib * MIB)
        if serial != SPARE:
            run("sfdisk", "--quiet", path, stdin="label: gpt\n,\n")
        return path

    def properties(self) -> Json:
        model = {"Manufacturer": "Example", "Model": "One", "MemorySummary": {"TotalSystemMemoryGiB": 1.5}}
        parts = {"EthernetInterfaces": link(f"{SYSTEM}/EthernetInterfaces")}
        return {"UUID": UUID, "SerialNumber": SERIAL, **model, **parts}

    def power_on(self) -> None:
        if not self.is_on():
            super().power_on()
            self.start(self.take_boot_target())

    def start(self, target: str) -> None:
        raise NotImplementedError

    def state(self) -> Json:
        """All that must be as before: the BMC's settings and sessions, and the other disks."""
        disks = {name: hashlib.sha256(it.read_bytes()).hexdigest() for name, it in self.disks.items() if name != SPARE}
        return {"on": self.is_on(), **self.boot, **self.media, "sessions": self.bmc.session_count(), **disks}

    def expect_state(self, before: Json, context: str = "") -> None:
        check(self.state() == before, f"{context}\nbefore: {before}\nafter:  {self.state()}")

    def is_spare_untouched(self) -> bool:
        return self.disks[SPARE].stat().st_blocks == 0

    def is_spare_erased(self) -> bool:
        with self.disks[SPARE].open("rb") as disk:
            return all(block == bytes(MIB) for block in iter(lambda: disk.read(MIB), b""))

    def qualify(self, options: str = "") -> Result:
        common = f"--username {LOGIN[0]} --password-file password --address {self.host} --ramdisk-dir {self.ramdisk}"
        return self.run(shlex.split(f"qualify {self.bmc.url} {common} {options}"))

    def run(self, arguments: list[str]) -> Result:
        earlier = set(self.dir.glob("*.tar.gz"))
        environment = {"PATH": os.environ["PATH"], "TMPDIR": str(self.dir / "tmp")}
        errors = ""
        with tempfile.TemporaryFile("w+") as page:
            self.process = subprocess.Popen(
                [BIN / "bessemer", *arguments], cwd=self.dir, env=environment, stdout=page, stderr=subprocess.PIPE
            )
            watchdog = threading.Timer(TIMEOUT_SECONDS, self.process.kill)
            watchdog.daemon = True
            watchdog.start()
            for line in self.process.stderr or []:
                errors += line.decode()
                self.on_event(line.decode().strip())
            status = self.process.wait()
            watchdog.cancel()
            page.seek(0)
            text = page.read()
        check(not any((self.dir / "tmp").iterdir()), f"the temporary directory is left:\n{errors}")
        for secret in LOGIN[1], MEDIUM_PASSWORD:
            check(secret not in text + errors, f"the output has {secret}:\n{text}{errors}")
        files = {}
        for path in set(self.dir.glob("*.tar.gz")) - earlier:
            with tarfile.open(path) as archive:
                for member in archive:
                    if file := archive.extractfile(member):
                        files[member.name.partition("/")[2]] = file.read().decode()
        for name, content in files.items():
            for marker in SERIAL, UUID, MAC, SPARE, "DATA0815", LOGIN[1], MEDIUM_PASSWORD, self.host:
                check(marker.lower() not in content.lower(), f"{name} of the archive has {marker}")
        return Result(status, text, errors, files)
