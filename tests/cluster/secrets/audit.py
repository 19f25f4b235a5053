"""The markers of an audit, its callers, and the server that its URLs name. It configures and starts its cluster."""

import shutil
import time
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Any

from tests.testbed.checks import check
from tests.testbed.cluster import CACHE, Cluster

from . import endpoints
from .client import Client
from .markers import Markers
from .origin import Origin, disk
from .policy import EARLIER_PRIVATE, SEALED, STAFF, STRANGER_PRIVATE, Kind, Role

Json = dict[str, Any]
SERVICES = ("api", "conductor", CACHE)
WAIT_SECONDS = 120


class Audit:
    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.markers = Markers()
        self.origin = Origin(cluster)
        self.endpoints = endpoints.rpcs(cluster.dir) + endpoints.routes()
        self.conductor_address = cluster.address("conductor/http")
        self.logs_dir = cluster.dir / "operation-logs"
        self.projects = {
            Role.OWNER: "owners",
            Role.LESSEE: "lessees",
            Role.EARLIER: self.markers.new("earlier lessee's project", EARLIER_PRIVATE, STAFF),
            Role.STRANGER: self.markers.new("unrelated project's name", STRANGER_PRIVATE, STAFF),
        }
        self._start()
        earlier = self.markers.new("earlier lessee's user name", EARLIER_PRIVATE, STAFF | {Role.OWNER})
        stranger = self.markers.new("unrelated project's user name", STRANGER_PRIVATE, STAFF)
        identities = {
            Role.ADMIN: ("ada", "admin", ""),
            Role.OPERATOR: ("otto", "operator", ""),
            Role.READER: ("rita", "reader", ""),
            Role.OWNER: ("olga", "operator", self.projects[Role.OWNER]),
            Role.OWNER_READER: ("oscar", "reader", self.projects[Role.OWNER]),
            Role.LESSEE: ("lena", "operator", self.projects[Role.LESSEE]),
            Role.LESSEE_READER: ("leo", "reader", self.projects[Role.LESSEE]),
            Role.EARLIER: (earlier, "operator", self.projects[Role.EARLIER]),
            Role.STRANGER: (stranger, "operator", self.projects[Role.STRANGER]),
        }
        self.client = Client(cluster, self.endpoints, identities)

    def _start(self) -> None:
        cluster = self.cluster
        for name in "files", "steps", "ramdisk/loaders":
            (cluster.dir / name).mkdir(parents=True)
        shutil.copy(Path(__file__).with_name("step-plugin"), cluster.dir / "steps")
        # Simulated machines boot none of these, so any content will do.
        for name in "files/live.iso", "ramdisk/vmlinuz", "ramdisk/initramfs.zst", "ramdisk/loaders/esp.img":
            (cluster.dir / name).write_bytes(disk(name))
        cluster.write("ramdisk/cmdline", "quiet")
        fake = {
            "machines_dir": str(cluster.dir / "machines"),
            "agent_program": str(cluster.programs / "bessemer-agent"),
            "steps_dir": str(cluster.dir / "steps"),
        }
        http = {"listen": self.conductor_address, "insecure": True, "ramdisk_dir": str(cluster.dir / "ramdisk")}
        # The lease must outlast a stall of a busy host.
        api = {"dashboard_listen": cluster.address("dashboard"), "conductor_lease_milliseconds": 30_000}
        # Nothing listens on this reserved port, so the conductor reports errors about the URL.
        nats = {"url": f"nats://user:{self.secret('login in the NATS URL')}@{cluster.address('nats')}"}
        logs = {"dir": str(self.logs_dir)}
        cluster.env["BESSEMER_LOG"] = "info,bessemer=debug"
        cluster.start_all(
            api=api,
            cache={"file_roots": [str(cluster.dir / "files")]},
            conductor={"fake": fake, "http": http, "nats": nats, "logs": logs},
        )
        del cluster.env["BESSEMER_LOG"]

    def secret(self, place: str) -> str:
        return self.markers.new(place, SEALED)

    def signed(self, place: str, path: str, kind: Kind, seen_by: Iterable[Role]) -> str:
        """Returns a URL with a marker in its query."""
        return self.origin.url(path, self.markers.new(f"{place}: URL query", kind, seen_by))

    def url(self, place: str, path: str, kind: Kind, seen_by: Iterable[Role]) -> str:
        """Returns a URL with one marker in its query and another in its login."""
        query, password = (self.markers.new(f"{place}: URL {part}", kind, seen_by) for part in ("query", "login"))
        return self.origin.url(path, query, password)

    def node(self, reference: str) -> Json:
        node: Json = self.client.must(Role.ADMIN, "GetNode", node=reference)
        return node

    def wait_for(self, node: str, what: str, condition: Callable[[Json], object]) -> Json:
        """Waits until the node's status meets `condition`, and returns the status."""
        deadline = time.monotonic() + WAIT_SECONDS
        while not condition(status := self.node(node)["status"]):
            self.cluster.check_servers()
            check(time.monotonic() < deadline, f"timed out waiting for {what} of node {node}: {status}")
            time.sleep(0.2)
        return dict(status)

    def settle(self, node: str, state: str | None = None) -> Json:
        """Waits until no work is in progress on the node, which must then be in `state`."""
        status = self.wait_for(node, "the work", lambda it: not is_busy(it))
        actual = status["provision_state"]
        check(state in (None, actual), f"node {node} is `{actual}`, not `{state}`: {status.get('last_error')}")
        return status


def is_busy(status: Json) -> bool:
    state = status["provision_state"]
    is_moving = "target_provision_state" in status and not state.endswith(("failed", "error", "rescue"))
    return bool(is_moving or "target_power_state" in status or status.get("management", {}).get("is_changing"))
