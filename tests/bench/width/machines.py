"""What each machine of the fleet is, as a function of its number."""

import uuid
from dataclasses import dataclass
from ipaddress import IPv4Address

from tests.testbed.redfish import Json

RACK = 40
# The most nodes of one rollout or hand-over.
BULK_MAX = 10_000
# Machines from this number on are not part of the fleet, so that rows can enroll and delete them.
NODES_MAX = 120_000

# Positions in each rack.
LEASED = range(20)
GROUPED = range(20, 28)
# Rows read this deployed node.
SAMPLE = 10
# Rows change these nodes, so the rollout leaves them out. Only the first is deployed.
SERVICED, VACANT, SPARE, UNFIT = 19, 37, 38, 39

MODELS = 4
SPARE_VLAN = 98
FIRST_BMC, MOCK_PORT = IPv4Address("127.1.0.1"), 8000
MOCK_URL = f"http://127.0.0.1:{MOCK_PORT}"
SYSTEM_ISO = f"{MOCK_URL}/system.iso"
BASELINE, LIGHT_RUNBOOK = "CUSTOM_BASELINE", "CUSTOM_LIGHT"
IN_ROLLOUT = "extra.wave=first"


@dataclass(frozen=True)
class Machine:
    number: int
    # If set, the machine is light: it has the driver `fake` in place of a BMC, and no inventory or system.
    directory: str = ""
    # Whether its rack is the one that the rows use at some size.
    is_sampled: bool = False

    @property
    def name(self) -> str:
        return f"n{self.number:06}"

    @property
    def is_light(self) -> bool:
        return bool(self.directory)

    @property
    def rack(self) -> int:
        return self.number // RACK

    @property
    def position(self) -> int:
        return self.number % RACK

    @property
    def model(self) -> int:
        return self.rack % MODELS

    @property
    def serial(self) -> str:
        return f"W{self.number:08}"

    @property
    def instance(self) -> str:
        return str(uuid.uuid5(uuid.NAMESPACE_DNS, self.name))

    @property
    def bmc_url(self) -> str:
        return f"http://{FIRST_BMC + self.number}:{MOCK_PORT}"

    @property
    def is_leased(self) -> bool:
        return self.position in LEASED and self.number < NODES_MAX

    @property
    def is_deployed(self) -> bool:
        return self.is_leased and not self.is_light

    @property
    def tenant(self) -> str:
        """One large tenant has every second rack, and each other rack has its own."""
        is_large = self.rack % 2 == 0 and self.number < BULK_MAX and not self.is_sampled
        return "large" if is_large else f"tenant-{self.rack}"

    def mac(self, port: int) -> str:
        return "52:54:" + bytes([port, *self.number.to_bytes(3)]).hex(":")

    def extra(self) -> Json:
        extra = {"rack": f"r{self.rack}", "asset": self.serial}
        if self.number >= NODES_MAX:
            return extra | {"pool": "new"}
        if self.number < BULK_MAX and self.position not in (SERVICED, VACANT, SPARE, UNFIT):
            extra["wave"] = "first"
        return extra | {"pool": self.tenant if self.is_leased else "site"}

    def spec(self) -> Json:
        """The fields that `node import` and manifests have in common."""
        # The spare is deployed without a tenant, so no allocation may choose it.
        resource_class = "silver" if self.position == SPARE else "gold"
        spec = {"resource_class": resource_class, "automated_clean": False, "extra": self.extra()}
        if self.is_light:
            return spec | {"driver": "fake", "driver_info": {"directory": self.directory}, "traits": [LIGHT_RUNBOOK]}
        login = {"redfish_address": self.bmc_url, "redfish_username": "root", "redfish_password": f"pw-{self.serial}"}
        login["deploy_iso"] = SYSTEM_ISO
        traits = [BASELINE, f"CUSTOM_MODEL_{self.model}"]
        return spec | {"driver": "redfish", "driver_info": login, "traits": traits, "deploy_interface": "ramdisk"}

    def ports(self) -> list[Json]:
        """Two cables to the rack's switch. A leased node is in the rack's VLAN."""
        switch = "02:00:00:00:" + self.rack.to_bytes(2).hex(":")
        vlan = 100 + self.rack if self.is_leased else SPARE_VLAN if self.position == SPARE else None
        extra = {"switchport": {"mode": "access", "native_vlan": vlan}} if vlan else {}
        links = [{"switch_id": switch, "port_id": f"Ethernet{self.position + 1}/{port + 1}"} for port in range(2)]
        return [
            {"address": self.mac(port), "local_link_connection": link, "extra": extra}
            for port, link in enumerate(links)
        ]

    def record(self) -> Json:
        """The entry in a file for `node import`."""
        record = self.spec() | {"name": self.name, "network_interface": "ironic-networking", "ports": self.ports()}
        # The first `apply` would otherwise write this key to each node.
        record["extra"] = self.extra() | {"manifest_origin": "Node/default"}
        if not self.is_light:
            record["inspect_interface"] = "redfish"
        return record | ({"lessee": self.tenant} if self.is_leased else {})
