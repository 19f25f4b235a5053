"""A cluster beside the mock of Ironic. A `node` is Ironic's record, and has a simulated BMC."""

import copy
import itertools
import json
import shlex
from datetime import UTC, datetime

from tests.testbed.checks import check_contains
from tests.testbed.cluster import Cluster
from tests.testbed.processes import output
from tests.testbed.redfish import SYSTEM, Bmc, Json, System

from .mock_ironic import Ironic

USER, PASSWORD = "operator", "bmc-password"
MARK = "taken over by Bessemer"
# A takeover sends this after it has set the maintenance and read the node again, and before the reset.
MIDWAY = "GET /v1/runbooks"


class Pilot:
    def __init__(self, cluster: Cluster) -> None:
        self.cluster, self.ironic = cluster, Ironic(cluster)
        self.bmcs: dict[str, Bmc[System]] = {}
        self._numbers = itertools.count(1)
        cluster.write("passwords.json", json.dumps({"*": PASSWORD}))

    def node(self, state: str = "available", **fields: object) -> Json:
        """Enrolls a new machine in Ironic."""
        name = f"n{next(self._numbers)}"
        bmc = Bmc(self.cluster, System("UEFI"), login=(USER, PASSWORD))
        login = {"redfish_username": USER, "redfish_password": "******"}
        node = self.ironic.add(
            "nodes",
            name=name,
            driver="redfish",
            driver_info={"redfish_address": bmc.url, "redfish_system_id": SYSTEM, **login},
            boot_interface="redfish-virtual-media",
            deploy_interface="direct",
            network_interface="noop",
            resource_class=name,
            maintenance=False,
            properties={},
            extra={},
        )
        self.bmcs[node["uuid"]] = bmc
        self.move(node, state)
        node.update(fields)
        return node

    def move(self, node: Json, state: str) -> None:
        """Changes the provision state in Ironic. Nothing downloads the image."""
        bmc = self.bmcs[node["uuid"]]
        node.update(provision_state=state, provision_updated_at=datetime.now(UTC).isoformat(), instance_info={})
        if state == "active":
            node["instance_info"] = {"image_source": f"{bmc.url}/os.raw", "image_checksum": "a" * 64}
            bmc.system.power_on()
        else:
            bmc.system.power_off()

    def port(self, node: Json, **fields: object) -> Json:
        address = "52:54:00:" + next(self._numbers).to_bytes(3).hex(":")
        return self.ironic.add("ports", **{"node_uuid": node["uuid"], "address": address, **fields})

    def allocate(self, node: Json, name: str) -> Json:
        """Replaces the node's allocation in Ironic."""
        self.release(node)
        new = self.ironic.add("allocations", name=name, node_uuid=node["uuid"], resource_class=node["resource_class"])
        node.update(allocation_uuid=new["uuid"], instance_uuid=new["uuid"])
        return new

    def release(self, node: Json) -> None:
        allocations = self.ironic.records["allocations"]
        allocations[:] = [it for it in allocations if it["node_uuid"] != node["uuid"]]
        node.update(allocation_uuid=None, instance_uuid=None)

    def cli(self, command: str, status: int = 0) -> str:
        """Returns both output streams."""
        result = self.cluster.run("bessemer", *shlex.split(command), env=self.cluster.client_env)
        return output(result, status) + result.stderr

    def run_import(self, options: str, *nodes: Json, status: int = 0) -> str:
        selection = " ".join(f"--node {node['uuid']}" for node in nodes)
        return self.cli(
            f"import ironic --url {self.ironic.url} --passwords passwords.json {selection} {options}", status
        )

    def observe(self, *nodes: Json) -> str:
        return self.run_import("--observe-only", *nodes)

    def take_over(self, *nodes: Json, prefer: str = "") -> str:
        """Checks that only the cluster controls the nodes afterwards, and that their machines are unchanged."""
        changes = list(map(self.bmc_changes, nodes))
        report = self.run_import(_take_over(prefer), *nodes)
        for node in nodes:
            own = self.own(node)
            assert node["maintenance"] and node["maintenance_reason"].count(MARK) == 1, node
            assert node["extra"]["taken_over_by"] == "bessemer", node
            assert own["driver_info"]["observe_only"] is False and "flags_before_takeover" not in own["extra"], own
            assert prefer == "bessemer" or own["provision_state"] == node["provision_state"], own
        assert list(map(self.bmc_changes, nodes)) == changes, "the takeover has changed a machine"
        return report

    def fail_takeover(self, node: Json, cause: str, prefer: str = "") -> str:
        """Checks that the takeover names the cause, and leaves the node observed."""
        report = self.run_import(_take_over(prefer), node, status=1)
        check_contains(report, cause, "the report")
        assert "took over" not in report and self.is_observed(node), report
        return report

    def refuse_takeover(self, node: Json, cause: str, prefer: str = "") -> None:
        """Also checks that neither record changes."""

        def records() -> object:
            own = self.own(node)
            return copy.deepcopy(node), [own[it] for it in ("name", "provision_state", "protected", "retired")]

        before = records()
        self.fail_takeover(node, cause, prefer)
        assert records() == before, (before, records())

    def give_back(self, node: Json) -> None:
        self.edit(node, {"driver_info/observe_only": True})
        node.update(maintenance=False, maintenance_reason=None)

    def own(self, node: Json) -> Json:
        """Returns the cluster's record, in Ironic's format."""
        return dict(self.cluster.rest("GET", f"/v1/nodes/{node['uuid']}"))

    def own_parts(self, node: Json, collection: str) -> dict[str, Json]:
        listed = self.cluster.rest("GET", f"/v1/{collection}/detail?node={node['uuid']}")
        return {it["uuid"]: it for it in listed[collection]}

    def edit(self, node: Json, values: Json) -> None:
        """Changes the cluster's record. The keys are paths."""
        patch = [{"op": "add", "path": f"/{path}", "value": value} for path, value in values.items()]
        self.cluster.rest("PATCH", f"/v1/nodes/{node['uuid']}", patch)

    def is_observed(self, node: Json) -> bool:
        return self.own(node)["driver_info"]["observe_only"] is True

    def bmc_changes(self, node: Json) -> int:
        return sum(not it.is_harmless for it in self.bmcs[node["uuid"]].requests)


def _take_over(prefer: str) -> str:
    return f"--take-over --prefer {prefer}" if prefer else "--take-over"
