"""A machine of the driver `fake`, observed by its files and its switch port instead of the API."""

import threading
import uuid

from tests.testbed.checks import check

from ...model.disks import MIB, Disk
from ...model.ports import IDLE_VLAN, PROVISIONING_VLAN, Port
from .facility import Facility, System

DISK_BYTES = 128 * MIB
# An unused machine is on one of these, depending on whether fast track keeps its agent running.
SITE_NETWORKS = {IDLE_VLAN, PROVISIONING_VLAN, "provisioning"}


class Machine:
    """It starts with a blank disk, and is cabled to the switch port of its name."""

    def __init__(self, facility: Facility) -> None:
        self._facility = facility
        self.name, self.id = f"node-{next(facility.numbers)}", str(uuid.uuid4())
        self.path = f"/v1/nodes/{self.name}"
        self.dir = facility.cluster.machine(self.id)
        self.dir.mkdir(parents=True)
        self.disk = Disk(self.dir, "disk", DISK_BYTES)
        self.disk.clear()
        self.install_card()
        self.lock, self.port = threading.Lock(), Port()
        self.visited_vlans: set[int] = set()
        facility.cables[self.name] = self

    def __str__(self) -> str:
        return self.name

    def install_card(self) -> None:
        self.mac = "52:54:00:" + next(self._facility.numbers).to_bytes(3).hex(":")

    def connect(self, port: Port) -> None:
        """Called by the switch."""
        self.port = port
        self.visited_vlans |= port.vlans

    def read(self, file: str) -> str:
        return (self.dir / file).read_text().strip()

    def boots(self) -> int:
        return self.read("console.log").count("booted from disk")

    def networks(self) -> set[object]:
        return {*self._facility.neutron.networks_on(self.name), *self.port.vlans} - {IDLE_VLAN}

    def runs(self, system: System, *networks: object, has_drive: bool = True) -> None:
        """Checks that it has booted this system, and is on exactly these VLANs or Neutron networks."""
        found = self.disk.build(), self.disk.config_drive(), self.read("power"), self.read("boot_device")
        expected = system.build, system.drive if has_drive else "", "on", "disk"
        check(found == expected, f"{self} does not run {system.name}: expected {expected}, found {found}")
        self.is_on(*networks)

    def is_on(self, *networks: object) -> None:
        check(self.networks() == set(networks), f"{self} is on {self.networks()}, not on {networks}")

    def moves_to(self, *networks: object) -> None:
        self._facility.cluster.wait_until(lambda: self.networks() == set(networks), f"{self} to move to {networks}")

    def is_clean(self) -> None:
        check(not (self.disk.is_bootable() or self.disk.config_drive()), f"{self} still has a system")
        check(self.networks() <= SITE_NETWORKS, f"{self} is still on {self.networks()}")
