"""What the tests need from a service that moves switch ports."""

from abc import ABC, abstractmethod
from pathlib import Path

from tests.testbed.cluster import Cluster, Settings

from .machine import WiredMachine
from .switch import Network, Switch

DRIVER = "networking-generic-switch==10.2.0"


class Backend(ABC):
    # The nodes' network interface, and the name of the service's process.
    name: str

    def __init__(self, owner: Cluster, switch: Switch) -> None:
        self.owner, self.switch = owner, switch

    @staticmethod
    @abstractmethod
    def install() -> Path:
        """Returns the programs' directory of the service's environment."""

    @abstractmethod
    def launch(self) -> None:
        """Starts the service without waiting for it."""

    @abstractmethod
    def wait(self) -> None:
        """Waits until the service is ready."""

    @abstractmethod
    def prepare(self) -> list[str]:
        """Creates the service networks, and returns the site settings."""

    @abstractmethod
    def setting(self, key: str, network: Network) -> str:
        """Returns the site setting that names a service network."""

    @abstractmethod
    def connection(self, machine: WiredMachine, network: Network) -> list[str]:
        """Returns the arguments of the `bessemer` command that gives the machine a tenant's network."""

    @abstractmethod
    def refuse_changes(self, refuses: bool) -> None:
        """Makes the service deny the conductors' requests, or accept them again."""

    def conductor_settings(self) -> Settings:
        return {}

    def api_settings(self) -> Settings:
        return {}

    def leftovers(self) -> list[str]:
        """Describes what the service still holds for service networks."""
        return []
