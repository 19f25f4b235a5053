"""The hardware and the settings of a run, which a first step `equip` chooses."""

from dataclasses import dataclass

from .steps import Step

OPTIONS = {
    "bmc": ["", "", "ipmi", "sled"],
    "agent": ["", "", "ipa"],
    "sync": ["", "record", "force", "force"],
    "spare": ["", "", "older"],
}


@dataclass(frozen=True)
class Equipment:
    # Redfish by default. A `sled` has IPMI, no GUID, and the product serial number of its chassis.
    bmc: str = ""
    # Bessemer's agent by default, or ironic-python-agent.
    agent: str = ""
    # No power sync by default.
    sync: str = ""
    # With `older`, each node's duplicate is created before the node.
    spare: str = ""

    @classmethod
    def of(cls, steps: list[Step]) -> "Equipment":
        return cls(**steps[0].options) if steps and steps[0].action == "equip" else cls()

    @property
    def has_ipmi(self) -> bool:
        return bool(self.bmc)

    @property
    def has_python_agent(self) -> bool:
        return bool(self.agent)

    @property
    def has_boot_token(self) -> bool:
        """Without a token, an agent's lookup depends on the node's port."""
        return not self.has_ipmi and not self.has_python_agent

    @property
    def forces_power(self) -> bool:
        return self.sync == "force"
