"""The site's VLANs, and the configuration of a switch port."""

from dataclasses import dataclass

PROVISIONING_VLAN = 10
RESCUING_VLAN = 11
SERVICE_VLANS = frozenset([PROVISIONING_VLAN, RESCUING_VLAN])
FIRST_TENANT_VLAN = 100
IDLE_VLAN = 999
ALL_VLANS = frozenset(range(1, 4095))


@dataclass(frozen=True)
class Port:
    native: int = IDLE_VLAN
    # An access port keeps this list, which takes effect when it becomes a trunk again.
    tagged: frozenset[int] = frozenset()
    is_trunk: bool = False

    @property
    def vlans(self) -> frozenset[int]:
        return frozenset([self.native, *(self.tagged if self.is_trunk else ())])

    def __str__(self) -> str:
        return "all VLANs" if self.vlans == ALL_VLANS else f"VLAN {', '.join(map(str, sorted(self.vlans)))}"
