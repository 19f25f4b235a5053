"""A simulated server: a board, disks, power, a switch port, and an agent when it boots a ramdisk."""

import re
import shutil
import signal
import threading
import time
import uuid
from contextlib import suppress
from dataclasses import dataclass
from enum import Enum
from http.client import HTTPException
from itertools import count, cycle
from pathlib import Path

from tests.testbed import web
from tests.testbed.cluster import Cluster
from tests.testbed.processes import Command, Process, kill
from tests.testbed.redfish import Json, System

from .disks import GIB, Disk
from .equipment import Equipment
from .ports import IDLE_VLAN, SERVICE_VLANS, Port
from .python_agent import PythonAgent

# The smallest disk starts out protected, so the default choice of a root disk must pass it over.
DISK_SIZES = {"small": 6 * GIB, "large": 8 * GIB, "data": 4 * GIB}
PYTHON_AGENT_ISO = "ipa.iso"
NETWORK_BOOT_SECONDS = 0.1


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


@dataclass(frozen=True)
class AgentProcess:
    """Bessemer's agent, with the interface of `PythonAgent`."""

    process: Process

    def stop(self) -> None:
        kill(self.process)

    def connect(self, is_connected: bool) -> None:
        # A stopped process is silent on all its connections, and closes none.
        self.process.send_signal(signal.SIGCONT if is_connected else signal.SIGSTOP)


class Machine(System):
    def __init__(self, cluster: Cluster, name: str, equipment: Equipment | None = None) -> None:
        super().__init__("Legacy")
        self.name, self._cluster = name, cluster
        # Other tests give no equipment, and their machines do not boot over the network.
        self._is_modelled, self.equipment = equipment is not None, equipment or Equipment()
        self._dir = cluster.dir / f"machine-{name}"
        self._dir.mkdir()
        self._numbers = count(1)
        self._agent: AgentProcess | PythonAgent | None = None
        self._boots = 0
        self._token = b""
        self.running = Running.OFF
        # Whether somebody relies on what runs, and each such thing that the BMC has cut off.
        self.is_in_use = False
        self.power_cuts: list[Running] = []
        # For each start by the BMC, whether the BMC reported no identity at that time.
        self.bmc_starts: list[bool] = []
        # Whether it was powered off by hand, which forced power sync may undo.
        self.may_be_restarted = False
        # Whether nobody relies on the system that this start leads to. A network boot reaches it later.
        self.may_be_stopped = False
        # Whether the BMC reports no identity. The next start ends that.
        self.is_anonymous = False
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
        # Whether the cluster has a record of a call for its port.
        self.was_port_moved = False
        self.install_board()
        # By role, in the order of their slots.
        self.disks: dict[str, Disk] = {}
        for role, size in DISK_SIZES.items():
            self.install_disk(role, size)
        self.has_changed_disks = False
        if self._is_modelled:
            cluster.callback(self.power_off)

    def install_board(self) -> None:
        number = next(self._numbers)
        serial = f"SN{self.name.upper()}{number:05}"
        self.board = Board(
            str(uuid.uuid5(uuid.NAMESPACE_OID, serial)), serial, f"52:54:00:00:0{self.name}:{number:02x}"
        )

    def install_disk(self, role: str, size: int) -> None:
        self.disks[role] = Disk(self._dir, f"{self.name}-{role}-{next(self._numbers)}", size)
        if self._is_modelled:
            self.disks[role].write_deep_data()

    def slot(self, index: int) -> Path:
        return self._dir / "run" / f"sd{chr(ord('a') + index)}"

    def connect(self, port: Port) -> None:
        with self.lock:
            self.port = port
            self.has_lost_agent = self.is_port_forgotten = False
            self._observe()

    def properties(self) -> Json:
        if self.is_anonymous:
            return {"UUID": None, "SerialNumber": ""}
        return {"UUID": self.board.uuid, "SerialNumber": self.board.serial}

    def is_on(self) -> bool:
        return self.running != Running.OFF

    def cut_power(self) -> None:
        if self.is_in_use:
            self.power_cuts.append(self.running)
        self.power_off()

    def power_off(self) -> None:
        self._boots += 1
        if self._agent:
            self._agent.stop()
        self._agent, self.running, self.is_in_use = None, Running.OFF, False
        self._is_tenants = self.is_unguarded = self.may_be_stopped = False

    def power_on(self) -> None:
        if self.running == Running.OFF:
            if not self.may_be_restarted:
                self.bmc_starts.append(self.is_anonymous)
            self.start()

    def stop_by_hand(self) -> None:
        self.has_lost_agent |= self.running == Running.AGENT
        self.may_be_restarted = self.equipment.forces_power
        self.power_off()

    def start(self) -> None:
        self.may_be_restarted = self.is_anonymous = False
        target = self.boot["Target"] if self.boot["Enabled"] != "Disabled" else "None"
        cd = (self.media["CD"] or "") if target == "Cd" else ""
        if self.boot["Enabled"] == "Once":
            self.boot |= {"Target": "None", "Enabled": "Disabled"}
        if target == "Pxe" and self._is_modelled:
            self.running = Running.FIRMWARE
            threading.Thread(target=self._boot_network, args=[self._boots], daemon=True).start()
        elif cd.endswith(PYTHON_AGENT_ISO):
            self._boot_ramdisk(b"")
        elif cd and (token := re.search(rb"token (\S+)", web.request("GET", cd).body)):
            self._boot_ramdisk(token[1])
        else:
            self._boot_disk()
        self._observe()

    def proceed(self) -> None:
        """Completes a stalled boot."""
        with self.lock:
            self.stalls = False
            if self.running == Running.STALLED:
                self._start_agent()

    def _boot_network(self, boot: int) -> None:
        """Follows a conductor's iPXE script, and retries until one names something to boot."""
        for conductor in cycle(self._cluster.conductors):
            time.sleep(NETWORK_BOOT_SECONDS)
            script, url = b"", "http://" + self._cluster.address(f"{conductor}/http")
            with suppress(OSError, HTTPException):
                script = web.request("GET", f"{url}/v1/boot.ipxe?mac={self.board.mac}").body
            with self.lock:
                if boot != self._boots:
                    return
                if b"\nkernel " in script:
                    self._boot_ramdisk(b"")
                elif b"--drive 0x80" in script:
                    self._boot_disk()
                else:
                    continue
                return self._observe()

    def _boot_ramdisk(self, token: bytes) -> None:
        self._token, self.running = token, Running.STALLED
        if not self.stalls:
            self.proceed()

    def _boot_disk(self) -> None:
        if any(disk.is_bootable() for disk in self.disks.values()):
            self.running = Running.SYSTEM
            self.is_in_use |= not self.may_be_stopped
        else:
            self.running = Running.FIRMWARE

    def _start_agent(self) -> None:
        if self.equipment.has_python_agent:
            system = {"system_uuid": self.board.uuid, "serial_number": self.board.serial}
            disks = {str(self.slot(index)): disk for index, disk in enumerate(self.disks.values())}
            self._agent = PythonAgent(self._cluster.rest_url, self._cluster.trust(), self.board.mac, system, disks)
        else:
            self._agent = AgentProcess(self._spawn_agent())
        self.running = Running.AGENT
        self._observe()

    def _spawn_agent(self) -> Process:
        state = self._dir / "run"
        shutil.rmtree(state, ignore_errors=True)
        state.mkdir()
        if self._token:
            (state / "boot-token").write_bytes(self._token)
        options = [f"--api-url={self._cluster.url('api')}", f"--state-dir={state}", f"--steps-dir={state}/steps"]
        options += [f"--mac={self.board.mac}", f"--system-uuid={self.board.uuid}", "--rescue-program=/bin/true"]
        options.append(f"--ca-file={self._cluster.ca_file}")
        for index, disk in enumerate(self.disks.values()):
            disk.attach(self.slot(index))
            options.append(f"--disk={self.slot(index)}")
        return self._cluster.spawn(f"agent-{self.name}", self._agent_command(options))

    def _agent_command(self, options: list[str]) -> Command:
        return [self._cluster.programs / "bessemer-agent", *options]

    def _observe(self) -> None:
        """Records a change of the port or of what runs, and cuts the agent off outside the service networks."""
        if not self.port or self.running == Running.OFF:
            return
        if self._agent:
            self._agent.connect(self.port.native in SERVICE_VLANS)
        self._is_tenants |= self.running == Running.SYSTEM or bool(self.port.vlans - SERVICE_VLANS - {IDLE_VLAN})
        if not self.is_unguarded:
            self.exposures.append(Exposure(self.running, self._is_tenants, self.port))
