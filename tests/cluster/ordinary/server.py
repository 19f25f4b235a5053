"""A simulated server behind a Redfish BMC. Booted from its CD, it runs an agent on its files."""

import json
import re
import shutil
import threading
import uuid
from contextlib import ExitStack
from email.message import Message
from itertools import count
from string import ascii_lowercase

from tests.testbed import web
from tests.testbed.checks import check
from tests.testbed.cluster import Cluster
from tests.testbed.processes import Command
from tests.testbed.redfish import ROOT, Bmc, Json, Reply, System, link

from ..model.disks import Disk
from ..model.machine import PYTHON_AGENT_ISO, AgentProcess
from ..model.python_agent import PythonAgent
from .rounds import Points
from .storage import STORAGE, TASKS, Storage


class Server(System):
    def __init__(self, owner: ExitStack, cluster: Cluster, number: int, points: Points) -> None:
        super().__init__("Legacy")
        self.name, self.points = f"server-{number}", points
        self._cluster, self._number, self._parts = cluster, number, count(1)
        directory = cluster.dir / self.name
        directory.mkdir()
        owner.callback(shutil.rmtree, directory)
        self.storage = Storage(directory, number)
        # The agent's state, and the kernel names of the disks.
        self.run_dir = directory / "run"
        # The devices that the BMC lists, but the kernel does not find.
        self.hidden: set[str] = set()
        self.is_reordered = False
        # While this is set, a boot of the ramdisk hangs, and signals the event.
        self.stall: threading.Event | None = None
        self.agent: AgentProcess | PythonAgent | None = None
        # The images that were on the disks when the machine booted from them.
        self.booted: set[str] = set()
        self.starts = 0
        # Why a boot in the background has failed.
        self.boot_error: Exception | None = None
        self.install_board()
        owner.callback(self.power_off)
        self.bmc = self._serve_bmc(owner)

    def _serve_bmc(self, owner: ExitStack) -> "StorageBmc":
        return StorageBmc(owner, self, has_managers=True)

    def install_board(self) -> None:
        self.uuid, self.serial = str(uuid.uuid4()), f"CZ{self._number:04}B{next(self._parts)}"
        self.install_card()

    def install_card(self) -> None:
        self.mac = "52:54:00:" + bytes([*divmod(self._number, 256), next(self._parts)]).hex(":")

    def properties(self) -> Json:
        identity = {"UUID": self.uuid, "SerialNumber": self.serial, "Manufacturer": self.storage.vendor.manufacturer}
        return identity | {"Storage": link(STORAGE)}

    def power_off(self) -> None:
        with self.lock:
            super().power_off()
            if self.agent:
                self.agent.stop()
            self.agent, self.booted = None, set()

    def power_on(self) -> None:
        if self.is_on():
            return
        super().power_on()
        self.starts += 1
        self.storage.apply_pending()
        iso = self.media["CD"] if self.boot["Target"] == "Cd" and self.boot["Enabled"] != "Disabled" else None
        if self.boot["Enabled"] == "Once":
            self.boot |= {"Target": "None", "Enabled": "Disabled"}
        visible = [medium for name, medium in self.storage.devices().items() if name not in self.hidden]
        if self.is_reordered:
            visible.reverse()
        if not iso:
            self.booted = {medium.content() for medium in visible if medium.is_bootable()}
        elif self.stall:
            self.stall.set()
        else:
            disks: dict[str, Disk] = {f"sd{ascii_lowercase[index]}": disk for index, disk in enumerate(visible)}
            if self.points.is_disturbed:
                threading.Thread(target=self._boot_disturbed, args=[self.starts, iso, disks], daemon=True).start()
            else:
                self._start_agent(iso, disks)

    def _boot_disturbed(self, start: int, iso: str, disks: dict[str, Disk]) -> None:
        """The disturbance comes between the power-on and the first read of the CD."""
        try:
            self.points.during_boot("the ramdisk")
            with self.lock:
                if self.is_on() and self.starts == start:
                    self._start_agent(iso, disks)
        except Exception as error:
            self.boot_error = error

    def _start_agent(self, iso: str, disks: dict[str, Disk]) -> None:
        check(disks, "an agent without --disk would use the disks of this computer")
        cluster, state = self._cluster, self.run_dir
        if iso.endswith(PYTHON_AGENT_ISO):
            system = {"system_uuid": self.uuid, "serial_number": self.serial}
            devices = {str(state / name): disk for name, disk in disks.items()}
            self.agent = PythonAgent(cluster.rest_url, cluster.trust(), self.mac, system, devices)
            return
        shutil.rmtree(state, ignore_errors=True)
        state.mkdir()
        medium = web.request("GET", iso)
        check(medium.status == 200, f"{self.name} cannot read its CD: status {medium.status}: {medium.body[:300]!r}")
        if token := re.search(rb"token (\S+)", medium.body):
            (state / "boot-token").write_bytes(token[1])
        options = [f"--api-url={cluster.url(member)}" for member in cluster.members]
        options += [f"--ca-file={cluster.ca_file}", "--rescue-program=/bin/true"]
        options += [f"--mac={self.mac}", f"--system-uuid={self.uuid}"]
        options += [f"--state-dir={state}", f"--steps-dir={state}/steps"]
        for name, disk in disks.items():
            disk.attach(state / name)
            options.append(f"--disk={state / name}")
        self.agent = AgentProcess(cluster.spawn(self.name, self._agent_command(options)))

    def _agent_command(self, options: list[str]) -> Command:
        return [self._cluster.programs / "bessemer-agent", *options]


class StorageBmc(Bmc[Server]):
    def _route(self, method: str, path: str, headers: Message, body: bytes) -> Reply:
        storage = self.system.storage
        if path.startswith((STORAGE, TASKS)):
            with self.system.lock:
                return storage.respond(method, path, json.loads(body or "{}"))
        self.extra[f"{ROOT}/Managers/1"] = {"FirmwareVersion": storage.vendor.firmware}
        starts = self.system.starts
        reply = super()._route(method, path, headers, body)
        # The conductor does not wait for a system on a disk, so only a late response keeps this boot in progress.
        if path.endswith("ComputerSystem.Reset") and self.system.starts != starts and self.system.booted:
            self.system.points.during_boot("the system")
        return reply
