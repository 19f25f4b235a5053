"""BMC passwords that one version seals and another one opens."""

import secrets

from cluster import RollingCluster
from testbed.redfish import Bmc, System

USER = "operator"


class SealedLogins:
    """Each node has a BMC with its own password, so `manage` needs the opened value."""

    def __init__(self, cluster: RollingCluster) -> None:
        self._cluster = cluster
        self._unused: list[str] = []
        self.count = 0

    def seal(self) -> None:
        """Stores two passwords through the leader. Uses one now, and leaves one for `verify`."""
        leader = self._cluster.leader()
        self._manage(self._enroll(leader))
        self._unused.append(self._enroll(leader))

    def verify(self) -> None:
        for node in self._unused:
            self._manage(node)

    def _enroll(self, member: str) -> str:
        self.count += 1
        name, password = f"sealed-{self.count}", secrets.token_hex(8)
        bmc = Bmc(self._cluster, System(), login=(USER, password))
        info = {"redfish_address": bmc.url, "redfish_username": USER, "redfish_password": password}
        self._cluster.rest("POST", "/v1/nodes", {"name": name, "driver": "redfish", "driver_info": info}, [member])
        return name

    def _manage(self, node: str) -> None:
        self._cluster.cli("node", "manage", node, "--wait")
