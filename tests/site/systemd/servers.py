"""The machines of the model-based test, on the site's network, with BMCs that speak HTTPS."""

import random
import re
import shutil
import ssl
from http.client import HTTPException
from pathlib import Path
from urllib.parse import urlsplit

from tests.cluster.model import disks
from tests.cluster.model.machine import AgentProcess, Machine, Running
from tests.testbed import web
from tests.testbed.checks import wait_until
from tests.testbed.processes import run
from tests.testbed.redfish import Bmc

from . import network

DISK_BYTES = 64 * disks.MIB
# The file in the ISO from which the ramdisk takes its settings.
SETTINGS_BYTES = 4096


def image(name: str) -> bytes:
    """Returns a bootable image whose partition is filled with data derived from `name`."""
    return disks.image(0)[: disks.MIB] + random.Random(name).randbytes(disks.IMAGE_BYTES - disks.MIB)


class Server(Machine):
    """Its agent knows only what the ramdisk would read from the virtual CD."""

    agent_program: Path

    @property
    def node(self) -> str:
        return f"machine-{self.name}"

    def start_bmc(self, address: str) -> None:
        network.add_address(address)
        key, certificate = self._dir / "key.pem", self._dir / "certificate.pem"
        options = ["-x509", "-nodes", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-subj", "/CN=bmc"]
        run("openssl", "req", *options, "-keyout", key, "-out", certificate)
        listener = f"OPENSSL-LISTEN:443,bind={address},fork,nodelay,verify=0,cert={certificate},key={key}"
        service = urlsplit(Bmc(self._cluster, self).url).netloc
        self._cluster.serve(f"bmc-{self.name}", ["socat", listener, f"TCP:{service},nodelay"])
        wait_until(lambda: web.is_listening(443, address), f"the BMC at {address}")

    def install_disk(self, role: str, size: int) -> None:
        """Installs only one disk, which is small enough to erase in full."""
        if not self.disks:
            super().install_disk("root", DISK_BYTES)

    def content(self) -> bytes:
        return self.disks["root"].path.read_bytes()

    def power_on(self) -> None:
        if self.running != Running.OFF:
            return
        boots_cd = self.boot["Target"] == "Cd" and self.boot["Enabled"] != "Disabled"
        self._settings = _read_settings(cd) if boots_cd and (cd := self.media["CD"]) else {}
        if self.boot["Enabled"] == "Once":
            self.boot |= {"Target": "None", "Enabled": "Disabled"}
        if self._settings:
            self.running = Running.STALLED
            if not self.stalls:
                self.proceed()
        elif self.disks["root"].is_bootable():
            self.running, self.is_in_use = Running.SYSTEM, True
        else:
            self.running = Running.FIRMWARE

    def _start_agent(self) -> None:
        state = self.slot(0).parent
        shutil.rmtree(state, ignore_errors=True)
        state.mkdir()
        (state / "boot-token").write_text(self._settings["token"])
        self.disks["root"].attach(self.slot(0))
        options = [f"--state-dir={state}", f"--steps-dir={state}/steps", f"--disk={self.slot(0)}"]
        options += [f"--mac={self.board.mac}", f"--system-uuid={self.board.uuid}", "--rescue-program=/bin/true"]
        env = {"BESSEMER_API_URLS": self._settings["api_urls"], "BESSEMER_CA_SHA256": self._settings["ca_sha256"]}
        self._agent = AgentProcess(self._cluster.spawn(f"agent-{self.name}", [self.agent_program, *options], env))
        self.running = Running.AGENT


def _read_settings(url: str) -> dict[str, str]:
    """Returns nothing if the CD is unreadable."""
    # A BMC does not know the site's authority.
    tls = ssl._create_unverified_context() if url.startswith("https:") else None
    try:
        iso = web.request("GET", url, tls=tls).body
    except (OSError, HTTPException):
        return {}
    if (found := iso.find(b"api_urls https:")) < 0:
        return {}
    text = iso[found - SETTINGS_BYTES : found + SETTINGS_BYTES].decode("latin-1")
    return dict(re.findall(r"(api_urls|ca_sha256|token) ([!-~]+)", text))
