"""A job, and the projects and machines that it has to itself."""

from collections.abc import Callable
from contextlib import ExitStack
from functools import cached_property
from typing import NamedTuple

from ...model.switch import SWITCH_ID
from ..rounds import Points
from .facility import Facility
from .machine import DISK_BYTES, Machine
from .user import User


class Scene(ExitStack):
    """`staff` is an operator without a project. `lab` and `institute` own nodes, and `red` and `blue` lease them."""

    def __init__(self, facility: Facility, points: Points) -> None:
        super().__init__()
        self.facility, self.points, self._number = facility, points, next(facility.numbers)
        self.cluster = facility.cluster
        self.resource_class = f"class-{self._number}"
        self.staff = User(self, facility, points, f"staff{self._number}", "operator", is_project=False)

    def member(self, project: str, role: str = "operator") -> User:
        return User(self, self.facility, self.points, f"{project}{self._number}", role)

    @cached_property
    def lab(self) -> User:
        return self.member("lab")

    @cached_property
    def institute(self) -> User:
        return self.member("institute")

    @cached_property
    def red(self) -> User:
        return self.member("red")

    @cached_property
    def blue(self) -> User:
        return self.member("blue")

    def machine(self) -> Machine:
        """Returns a machine that is not enrolled."""
        machine = Machine(self.facility)
        self.facility.points[machine.id] = self.points
        return machine

    def node(
        self, *, owner: User | None = None, lessee: User | None = None, vlan: int = 0, neutron: bool = False
    ) -> Machine:
        """Returns an `available` node with automated cleaning. Its VLAN is set after its projects."""
        node, staff = self.machine(), self.staff
        fields = {
            "uuid": node.id,
            "name": node.name,
            "driver": "fake",
            "driver_info": {"disk_bytes": DISK_BYTES},
            "resource_class": self.resource_class,
            "network_interface": "neutron" if neutron else "ironic-networking" if vlan else "noop",
            # The disk is blank, so the first cleaning would only cost time.
            "automated_clean": False,
        }
        staff.rest("POST", "/v1/nodes", fields | ({"owner": owner.name} if owner else {}))
        link = {"switch_id": SWITCH_ID, "port_id": node.name}
        staff.rest("POST", "/v1/ports", {"node_uuid": node.id, "address": node.mac, "local_link_connection": link})
        staff.provision(node, "manage")
        staff.provision(node, "provide")
        staff.patch(node, {"automated_clean": True} | ({"lessee": lessee.name} if lessee else {}))
        if vlan:
            staff.set_vlan(node, vlan)
        return node


Steps = Callable[[Scene], None]


class Job(NamedTuple):
    name: str
    # The manual or program, and its part, that describes the work.
    source: str
    steps: Steps
    # The value of this site setting while the job runs.
    automatic_lessee: bool

    def run(self, facility: Facility, points: Points) -> None:
        try:
            with Scene(facility, points) as scene:
                self.steps(scene)
        except Exception as error:
            error.add_note(f"source of the job: {self.source}")
            raise


class Source:
    """Collects the jobs that are taken from one manual or program."""

    def __init__(self, key: str, title: str) -> None:
        self._key, self._title = key, title
        self.jobs: list[Job] = []

    def job(self, part: str, *, automatic_lessee: bool = False) -> Callable[[Steps], Steps]:
        def add(steps: Steps) -> Steps:
            name = f"{self._key}-{steps.__name__.replace('_', '-')}"
            self.jobs.append(Job(name, f"{self._title}: {part}", steps, automatic_lessee))
            return steps

        return add
