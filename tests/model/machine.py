"""A simulated server: a board, disks, power, and the real agent when it boots from its CD."""

import re
import shutil
import threading
import uuid
from dataclasses import dataclass
from enum import Enum
from itertools import count
from pathlib import Path

from testbed import web
from testbed.cluster import Cluster
from testbed.processes import Process, kill

from .disks import GIB, Disk

# The smallest disk starts out protected, so the default choice of a root disk must pass it over.
DISK_SIZES = {"small": 6 * GIB, "large": 8 * GIB, "data": 4 * GIB}


class Running(Enum):
    OFF = "nothing"
    FIRMWARE = "its firmware"
    STALLED = "the agent's boot loader"
    AGENT = "the agent"
    SYSTEM = "a system"


@dataclass(frozen=True)
class Board:
    uuid: str
    serial: str
    mac: str


class Machine:
    def __init__(self, cluster: Cluster, name: str) -> None:
        self.name, self._cluster = name, cluster
        self._dir = cluster.dir / f"machine-{name}"
        self._dir.mkdir()
        self._numbers = count(1)
        self._agent: Process | None = None
        self._token = b""
        self.lock = threading.RLock()
        self.running = Running.OFF
        # Whether somebody relies on what runs, and each such thing that the BMC has cut off.
        self.is_in_use = False
        self.power_cuts: list[Running] = []
        self.stalls = False
        self.cd: str | None = None
        self.boot = {"Target": "None", "Enabled": "Disabled", "Mode": "Legacy"}
        self.install_board()
        # By role, in the order of their slots.
        self.disks: dict[str, Disk] = {}
        for role, size in DISK_SIZES.items():
            self.install_disk(role, size)
        self.has_changed_disks = False

    def install_board(self) -> None:
        number = next(self._numbers)
        serial = f"SN{self.name.upper()}{number:05}"
        self.board = Board(
            str(uuid.uuid5(uuid.NAMESPACE_OID, serial)), serial, f"52:54:00:00:0{self.name}:{number:02x}"
        )

    def install_disk(self, role: str, size: int) -> None:
        self.disks[role] = Disk(self._dir, f"{self.name}-{role}-{next(self._numbers)}", size)

    def slot(self, index: int) -> Path:
        return self._dir / "run" / f"sd{chr(ord('a') + index)}"

    def power_off(self) -> None:
        if self._agent:
            kill(self._agent)
        self._agent, self.running, self.is_in_use = None, Running.OFF, False

    def power_on(self) -> None:
        if self.running != Running.OFF:
            return
        boots_cd = self.boot["Target"] == "Cd" and self.boot["Enabled"] != "Disabled"
        iso = web.request("GET", self.cd).body if boots_cd and self.cd else b""
        if self.boot["Enabled"] == "Once":
            self.boot |= {"Target": "None", "Enabled": "Disabled"}
        if token := re.search(rb"token (\S+)", iso):
            self._token, self.running = token[1], Running.STALLED
            if not self.stalls:
                self.proceed()
        elif any(disk.is_bootable() for disk in self.disks.values()):
            self.running, self.is_in_use = Running.SYSTEM, True
        else:
            self.running = Running.FIRMWARE

    def proceed(self) -> None:
        """Completes a stalled boot."""
        with self.lock:
            self.stalls = False
            if self.running == Running.STALLED:
                self._start_agent()

    def _start_agent(self) -> None:
        state = self._dir / "run"
        shutil.rmtree(state, ignore_errors=True)
        state.mkdir()
        (state / "boot-token").write_bytes(self._token)
        options = [f"--api-url={self._cluster.url('api')}", f"--state-dir={state}", f"--steps-dir={state}/steps"]
        options += [f"--mac={self.board.mac}", f"--system-uuid={self.board.uuid}", "--rescue-program=/bin/true"]
        for index, disk in enumerate(self.disks.values()):
            disk.attach(self.slot(index))
            options.append(f"--disk={self.slot(index)}")
        self._agent = self._cluster.spawn(f"agent-{self.name}", [self._cluster.programs / "bessemer-agent", *options])
        self.running = Running.AGENT
