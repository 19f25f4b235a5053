"""The servers and projects that a job has to itself."""

import json
import re
from collections import Counter
from collections.abc import Callable

from tests.testbed import web
from tests.testbed.checks import check
from tests.testbed.redfish import SYSTEM, Json

from ..clients import LOGIN
from ..rounds import Points
from ..shared_site.facility import Facility
from ..shared_site.scene import Scene
from ..shared_site.user import User, refused
from .server import GpuServer


def run_job(job: Callable[["Rack"], None], facility: Facility, points: Points) -> None:
    with Rack(facility, points) as rack:
        try:
            job(rack)
        finally:
            for server in rack.servers:
                if server.boot_error:
                    raise server.boot_error


class Rack(Scene):
    """Its servers have a resource class of their own, which is also the name of their rack."""

    servers: tuple[GpuServer, ...] = ()

    def deliver(self, count: int) -> tuple[GpuServer, ...]:
        """Returns servers that are not enrolled."""
        new = tuple(GpuServer(self, self.cluster, next(self.facility.numbers), self.points) for _ in range(count))
        self.servers += new
        return new

    def apply(self) -> str:
        """Applies the manifests of all servers, which enrolls and offers the new ones."""
        manifests = "\n---\n".join(json.dumps(self._manifest(server)) for server in self.servers)
        return self.staff.cli("apply", "-f", self.cluster.write(f"{self.resource_class}.yaml", manifests))

    def offer(self, count: int) -> tuple[GpuServer, ...]:
        new = self.deliver(count)
        self.apply()
        return new

    def allocate(self, count: int, *options: str) -> None:
        self.staff.cli("allocation create", f"--resource-class={self.resource_class}", f"--count={count}", *options)

    def status(self, server: GpuServer, reader: User | None = None) -> Json:
        return dict((reader or self.staff).ask("node show", server)["status"])

    def events(self, server: GpuServer, *types: str) -> list[Json]:
        return [event for event in self.staff.ask("node history", server) if event["type"] in types]

    def members(self, reader: User) -> dict[str, GpuServer]:
        """Returns the servers of a project's allocations, by the allocation's name."""
        servers = {server.name: server for server in self.servers}
        return {it["metadata"]["name"]: servers[it["status"]["node_name"]] for it in reader.ask("allocation list")}

    # Checks.

    def sells_only(self, *servers: GpuServer) -> None:
        """Exactly these can be allocated. They keep their allocations."""
        with refused(f"leaves {len(servers)} of the {len(servers) + 1} needed"):
            self.allocate(len(servers) + 1)
        if servers:
            before = self._allocated()
            self.allocate(len(servers))
            sold = self._allocated() - before
            check(sold == set(map(str, servers)), f"{sorted(sold)} are allocated, not {list(map(str, servers))}")

    def has_alerts(self, server: GpuServer, **patterns: str) -> None:
        """It has alerts from exactly these sources, whose messages match. `_` stands for the dot of `test.`."""
        found = {it["source"].replace(".", "_"): it["message"] for it in self.status(server).get("alerts", [])}
        is_right = found.keys() == patterns.keys() and all(re.search(patterns[it], found[it]) for it in found)
        check(is_right, f"{server} has the alerts {found}, not {patterns}")

    def counts(self, **expected: int) -> None:
        """`node list --count-by` and the metric both have these numbers for the rack, and no others."""
        rows = self.staff.ask("node list", "--count-by=resource_class,extra.rack")
        (row,) = (row for row in rows if row["values"] == [self.resource_class] * 2)
        listed = Counter({kind: row.get(kind, 0) for kind in ("free", "leased", "unfit", "other")})
        check(listed == Counter(expected), f"the list counts {row}, not {expected}")
        self.cluster.wait_until(lambda: self._has_metric(Counter(expected)), "the member to apply the last change")

    def _has_metric(self, expected: Counter[str]) -> bool:
        cluster, found = self.cluster, Counter[str]()
        url = cluster.url(f"{cluster.members[0]}/metrics") + "/metrics"
        with self.facility.workload.rest_request():
            text = web.request("GET", url, tls=cluster.trust()).body
        for series, value in re.findall(r"(?m)^bessemer_api_nodes_by_availability\{(.*)\} (\d+)$", text.decode()):
            labels = dict(re.findall(r'(\w+)="(.*?)"', series))
            if labels["resource_class"] == labels["rack"] == self.resource_class:
                found[labels["availability"]] += int(value)
        check(found == expected, f"the metric counts {found}, not {expected}")
        return True

    def _allocated(self) -> set[str]:
        nodes = self.staff.ask("node list", f"--resource-class={self.resource_class}", "--allocated=true")
        return {node["metadata"]["name"] for node in nodes}

    def _manifest(self, server: GpuServer) -> Json:
        bmc = LOGIN | {"address": server.bmc.url, "system_id": SYSTEM}
        spec = {
            "driver": "redfish",
            "driver_info": {f"redfish_{key}": value for key, value in bmc.items()},
            "properties": {"capabilities": "boot_mode:bios", "disk_wait_seconds": 1},
            "resource_class": self.resource_class,
            "extra": {"rack": self.resource_class},
        }
        return {"kind": "Node", "metadata": {"name": server.name}, "ports": [server.mac], "spec": spec}
