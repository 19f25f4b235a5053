"""The switch, Neutron and image server that all jobs share."""

import base64
import hashlib
import threading
from dataclasses import dataclass
from itertools import count
from typing import Any

from tests.testbed.redfish import Json
from tests.testbed.web import Response

from ...model.disks import image, user_data
from ...model.ports import FIRST_TENANT_VLAN, IDLE_VLAN, PROVISIONING_VLAN
from ...model.server import serve
from ...model.switch import Switch
from ..rounds import Points
from ..workload import Workload
from .boot import held_agent
from .neutron import Neutron

# Every project may be on this VLAN.
PUBLIC_VLAN = 50


@dataclass(frozen=True)
class System:
    """An image and its user data. The URL and the user data contain the name."""

    name: str
    build: int
    url: str
    checksum: str

    @property
    def drive(self) -> str:
        """The mark that `Disk.config_drive` finds."""
        return f"drive-{self.build}"

    @property
    def user_data(self) -> str:
        return user_data(f"{self.name}-{self.drive}")

    @property
    def marks(self) -> list[str]:
        """The forms in which a response can reveal it without its name."""
        return [self.checksum, base64.b64encode(self.user_data.encode()).decode()]

    @property
    def instance_info(self) -> Json:
        return {"image_source": self.url, "image_checksum": self.checksum}

    @property
    def config_drive(self) -> Json:
        return {"meta_data": {"hostname": self.name}, "user_data": self.user_data}

    @property
    def image_options(self) -> list[str]:
        return [f"--image={self.url}", f"--checksum={self.checksum}"]

    @property
    def options(self) -> list[str]:
        return [*self.image_options, f"--user-data={self.name}.yaml", f"--meta-data=hostname={self.name}"]


class Facility:
    """Starts the workload's cluster, and connects it to these services."""

    def __init__(self, workload: Workload) -> None:
        cluster = workload.cluster
        self.workload, self.cluster = workload, cluster
        self.numbers, self.vlans = workload.numbers, count(FIRST_TENANT_VLAN)
        # The machine at each switch port.
        self.cables: dict[str, Any] = {}
        self.neutron = Neutron(cluster)
        self.origin = serve(cluster, self._send_image)
        self._builds: dict[str, int] = {}
        self._grants: list[str] = []
        self._grants_lock = threading.Lock()
        self._has_automatic_lessee = False
        # The disturbance points of the job that has each node, by the node's id.
        self.points: dict[str, Points] = {}
        agent = cluster.programs / "bessemer-agent"
        if workload.seed is not None:
            agent = held_agent(cluster, lambda node_id: self.points[node_id].during_boot("the ramdisk"))
        workload.start(fake={"machines_dir": str(cluster.dir / "machines"), "agent_program": str(agent)})
        settings = [
            f"ironic_networking.url={Switch(cluster, self.cables).url}",
            f"ironic_networking.idle_network=access/native_vlan={IDLE_VLAN}",
            f"ironic_networking.provisioning_network=access/native_vlan={PROVISIONING_VLAN}",
            f"ironic_networking.shared_vlans={PUBLIC_VLAN}",
            f"neutron.url={self.neutron.url}",
            f"neutron.provisioning_network={self.neutron.network('provisioning', 'service')}",
        ]
        # A new cluster raises its feature level shortly after it starts.
        cluster.wait_until(lambda: cluster.cli("cluster", "settings", *settings), "the site to accept its settings")

    def set_automatic_lessee(self, is_on: bool) -> None:
        if is_on != self._has_automatic_lessee:
            self.cluster.cli("cluster", "settings", f"automatic_lessee={str(is_on).lower()}")
            self._has_automatic_lessee = is_on

    def grant_hardware(self, project: str, right: str) -> None:
        with self._grants_lock:
            self._grants.append(f"{project}:{right}")
            self.cluster.cli("cluster", "settings", f"projects.hardware={','.join(self._grants)}")

    def publish(self, name: str) -> System:
        build = self._builds[f"/{name}.raw"] = next(self.numbers)
        system = System(name, build, f"{self.origin}/{name}.raw", hashlib.sha256(image(build)).hexdigest())
        self.cluster.write(f"{name}.yaml", system.user_data)
        return system

    def _send_image(self, _method: str, path: str, _body: bytes) -> Response:
        return Response(200, image(self._builds[path])) if path in self._builds else Response(404, b"")
