"""A BMC address, and the forms in which a node or a manifest names it."""

from contextlib import ExitStack

from tests.testbed.redfish import Bmc
from tests.testbed.web import LOOPBACK

from . import ipmi
from .machine import Machine

LOGIN = {"username": "admin", "password": "password"}


class Address:
    def __init__(self, owner: ExitStack, machine: Machine) -> None:
        self._redfish = Bmc(owner, machine)
        if machine.equipment.has_ipmi:
            port = ipmi.serve(owner, lambda: self.system)
            self.driver, self.location = "ipmi", {"address": LOOPBACK, "port": str(port)}
            self.metal3_url = f"ipmi://{LOOPBACK}:{port}"
        else:
            self.driver, self.location = "redfish", {"address": self._redfish.url}
            self.metal3_url = f"redfish-virtualmedia+{self._redfish.url}"

    @property
    def system(self) -> Machine:
        return self._redfish.system

    def swap(self, other: "Address") -> None:
        self._redfish.systems, other._redfish.systems = other._redfish.systems, self._redfish.systems

    def options(self) -> list[str]:
        """Returns the options of `node create` and `node set` that lead here."""
        return [f"--driver-info={self.driver}_{key}={value}" for key, value in (self.location | LOGIN).items()]
