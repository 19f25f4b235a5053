"""A server whose agent finds its GPUs and memory, and whose BMC has a health, BIOS settings and a GPU baseboard."""

import json
import os
import re
import struct
import tempfile
from contextlib import ExitStack
from email.message import Message
from pathlib import Path

from tests.testbed.checks import check
from tests.testbed.cluster import Cluster
from tests.testbed.processes import Command, run
from tests.testbed.redfish import SYSTEM, SYSTEMS, Json, Reply, collection, link

from ...model.disks import GIB, MIB, PARTITION_TABLE, SECTOR
from ..rounds import Points
from ..server import Server, StorageBmc
from ..shared_site.facility import System

BIOS, LOGS, BASEBOARD = f"{SYSTEM}/Bios", f"{SYSTEM}/LogServices", f"{SYSTEMS}/HGX_Baseboard_0"
MEMORY_GIB = 2048
# A user other than root needs a user namespace to mount.
UNSHARE = ["unshare", *(["--map-root-user"] if os.geteuid() else []), "--mount"]
MOUNT_PARTS = 'mount --bind "$0/pci" /sys/bus/pci/devices; mount --bind "$0/meminfo" /proc/meminfo; exec "$@"'
BURN_IN = """#!/bin/sh
[ "$1" != describe ] || exec echo '{{"steps": [{{"name": "gpu_burn"}}]}}'
echo '{result}' >&2
exit {status}
"""


class GpuServer(Server):
    def __init__(self, owner: ExitStack, cluster: Cluster, number: int, points: Points) -> None:
        self.gpus, self.memory_gib = 8, MEMORY_GIB
        # What the plug-in step `gpu_burn` fails with.
        self.burn_in_error = ""
        # The critical entry in the host's log, and the critical GPU on the baseboard.
        self.host_fault = self.faulty_gpu = ""
        self.bios = {"MemoryMirroring": "Off", "Sriov": "Off"}
        self.pending_bios: dict[str, str] = {}
        super().__init__(owner, cluster, number, points)
        # Small enough to overwrite between two tenants.
        self.disk = self.storage.disks["root"] = self.storage.new_drive(GIB // 8)

    def __str__(self) -> str:
        return self.name

    def install_parts(self, *, gpus: int = 8, memory_gib: int = MEMORY_GIB) -> None:
        """The next agent finds these. An idle one is powered off for the work."""
        if self.agent:
            self.power_off()
        self.gpus, self.memory_gib = gpus, memory_gib

    def power_on(self) -> None:
        if not self.is_on():
            self.bios, self.pending_bios = self.bios | self.pending_bios, {}
        super().power_on()

    def properties(self) -> Json:
        return super().properties() | {"Bios": link(BIOS), "LogServices": link(LOGS)} | _status(self.host_fault)

    def resources(self) -> dict[str, Json]:
        """The faults of the baseboard do not show in the host's health."""
        gpus = [f"{BASEBOARD}/Processors/GPU_SXM_{number + 1}" for number in range(self.gpus)]
        entry = {"Created": "2026-01-01T00:00:00Z", "Severity": "Critical", "Message": self.host_fault}
        resources = {
            SYSTEMS: collection(SYSTEM, BASEBOARD),
            BIOS: {"Attributes": self.bios, "@Redfish.Settings": {"SettingsObject": link(f"{BIOS}/Settings")}},
            f"{BIOS}/Settings": {"Attributes": self.pending_bios},
            LOGS: collection(f"{LOGS}/SEL"),
            f"{LOGS}/SEL": {"Entries": link(f"{LOGS}/SEL/Entries")},
            f"{LOGS}/SEL/Entries": {"Members": [link(f"{LOGS}/SEL/Entries/1") | entry] if self.host_fault else []},
            BASEBOARD: {"Processors": link(f"{BASEBOARD}/Processors")} | _status(False),
            f"{BASEBOARD}/Processors": collection(*gpus),
        }
        for path in gpus:
            resources[path] = {"ProcessorType": "GPU", "Model": "H100"} | _status(path.endswith(f"/{self.faulty_gpu}"))
        return resources

    def runs(self, system: System) -> None:
        check(self.booted and self.disk.build() == system.build, f"{self} does not run {system.name}")

    def is_clean(self) -> None:
        check(self.disk.content() == "blank" and not self.booted, f"{self} still has a system")

    def config_drive(self) -> dict[str, str]:
        """Returns the files of the config drive on its disk, by path."""
        with self.disk.path.open("rb") as disk, tempfile.NamedTemporaryFile() as iso:
            start, sectors = struct.unpack("<8xII", os.pread(disk.fileno(), 16, PARTITION_TABLE + 16))
            check(sectors, f"{self} has no config drive")
            os.write(iso.fileno(), os.pread(disk.fileno(), min(sectors * SECTOR, 2 * MIB), start * SECTOR))
            isoinfo = "isoinfo", "-R", "-i", iso.name
            paths = run(*isoinfo, "-f").split()
            files = [path for path in paths if not any(other.startswith(f"{path}/") for other in paths)]
            return {path.lstrip("/"): run(*isoinfo, "-x", path) for path in files}

    def _serve_bmc(self, owner: ExitStack) -> StorageBmc:
        return GpuBmc(owner, self, has_managers=True)

    def _agent_command(self, options: list[str]) -> Command:
        for number in range(self.gpus):
            device = self.run_dir / f"pci/0000:{0x18 + 0x10 * number:02x}:00.0"
            device.mkdir(parents=True)
            for name, value in ("class", "0x030200"), ("vendor", "0x10de"), ("device", "0x2330"):
                (device / name).write_text(f"{value}\n")
        kib = (self.memory_gib << 20) // (2 if self.bios["MemoryMirroring"] == "On" else 1)
        meminfo = re.sub(r"MemTotal: *\d+", f"MemTotal: {kib}", Path("/proc/meminfo").read_text())
        (self.run_dir / "meminfo").write_text(meminfo)
        step = self.run_dir / "steps/gpu_burn"
        step.parent.mkdir()
        step.write_text(BURN_IN.format(result=self.burn_in_error or "passed", status=int(bool(self.burn_in_error))))
        step.chmod(0o700)
        return [*UNSHARE, "sh", "-ec", MOUNT_PARTS, self.run_dir, *super()._agent_command(options)]


class GpuBmc(StorageBmc):
    def _route(self, method: str, path: str, headers: Message, body: bytes) -> Reply:
        server = self.system
        assert isinstance(server, GpuServer)
        with server.lock:
            if (method, path) == ("PATCH", f"{BIOS}/Settings"):
                server.pending_bios |= json.loads(body)["Attributes"]
                return Reply(204)
            self.extra |= server.resources()
        return super()._route(method, path, headers, body)


def _status(fault: object) -> Json:
    health = "Critical" if fault else "OK"
    return {"Status": {"State": "Enabled", "Health": health, "HealthRollup": health}}
