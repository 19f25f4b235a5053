"""A simulated server: a board, disks, power, a switch port, and the real agent when it boots from its CD."""

import re
import shutil
import signal
import uuid
from dataclasses import dataclass
from enum import Enum
from itertools import count
from pathlib import Path

from testbed import web
from testbed.cluster import Cluster
from testbed.processes import Process, kill
from testbed.redfish import Json, System

from .disks import GIB, Disk
from .ports import IDLE_VLAN, SERVICE_VLANS, Port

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


@dataclass(frozen=True)
class Exposure:
    """What a machine ran at some moment, and what its switch port carried."""

    running: Running
    # Whether a tenant controls it. That includes a ramdisk that has been on a tenant's VLAN.
    is_tenants: bool
    port: Port


class Machine(System):
    def __init__(self, cluster: Cluster, name: str) -> None:
        super().__init__("Legacy")
        self.name, self._cluster = name, cluster
        self._dir = cluster.dir / f"machine-{name}"
        self._dir.mkdir()
        self._numbers = count(1)
        self._agent: Process | None = None
        self._token = b""
        self.running = Running.OFF
        # Whether somebody relies on what runs, and each such thing that the BMC has cut off.
        self.is_in_use = False
        self.power_cuts: list[Running] = []
        self.stalls = False
        # None if the cluster does not manage the port. The agent can then always call back.
        self.port: Port | None = None
        self.exposures: list[Exposure] = []
        self._is_tenants = False
        # The VLANs of the tenant whose system is on the disks.
        self.tenant_vlans: frozenset[int] = frozenset()
        # Whether it was powered on by hand at a time when the cluster cannot protect it.
        self.is_unguarded = False
        # Whether its agent was ended by hand, so that the cluster has no reason to move the port.
        self.has_lost_agent = False
        # Whether a restore has happened since its last power request and the last call for its port.
        self.is_port_forgotten = False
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

    def connect(self, port: Port) -> None:
        with self.lock:
            self.port = port
            self.has_lost_agent = self.is_port_forgotten = False
            self._observe()

    def properties(self) -> Json:
        return {"UUID": self.board.uuid, "SerialNumber": self.board.serial}

    def is_on(self) -> bool:
        return self.running != Running.OFF

    def cut_power(self) -> None:
        if self.is_in_use:
            self.power_cuts.append(self.running)
        self.power_off()

    def power_off(self) -> None:
        if self._agent:
            kill(self._agent)
        self._agent, self.running, self.is_in_use = None, Running.OFF, False
        self._is_tenants = self.is_unguarded = False

    def power_on(self) -> None:
        if self.running != Running.OFF:
            return
        boots_cd = self.boot["Target"] == "Cd" and self.boot["Enabled"] != "Disabled"
        iso = web.request("GET", cd).body if boots_cd and (cd := self.media["CD"]) else b""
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
        self._observe()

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
        self._observe()

    def _observe(self) -> None:
        """Records a change of the port or of what runs, and cuts the agent off outside the service networks."""
        if not self.port or self.running == Running.OFF:
            return
        if self._agent:
            # A stopped process is silent on all its connections, and closes none.
            self._agent.send_signal(signal.SIGCONT if self.port.native in SERVICE_VLANS else signal.SIGSTOP)
        self._is_tenants |= self.running == Running.SYSTEM or bool(self.port.vlans - SERVICE_VLANS - {IDLE_VLAN})
        if not self.is_unguarded:
            self.exposures.append(Exposure(self.running, self._is_tenants, self.port))
