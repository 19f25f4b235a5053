"""The values for the `$names` in the table, at the fleet's current size."""

from tests.testbed.redfish import Json

from .connection import Connection
from .fleet import CONSOLE_LINES, CONSOLE_NODE, Fleet
from .machines import (
    BULK_MAX,
    GROUPED,
    LEASED,
    NODES_MAX,
    RACK,
    SAMPLE,
    SERVICED,
    SPARE,
    SYSTEM_ISO,
    UNFIT,
    VACANT,
    Machine,
)

# The machine that rows enroll and delete, and the first of those that they import.
NEW, IMPORTED = Machine(NODES_MAX), NODES_MAX + RACK


def identifiers(fleet: Fleet, rest: Connection) -> Json:
    """The ids that a server has chosen."""
    nodes = {"id": SAMPLE, "serviced_id": SERVICED, "spare_id": SPARE}
    found = {key: rest.json("GET", f"/v1/nodes/{fleet.sampled(it).name}")["uuid"] for key, it in nodes.items()}
    (port,) = rest.json("GET", f"/v1/ports?address={fleet.sampled(SAMPLE).mac(0)}")["ports"]
    return found | {"port": port["uuid"]}


def values(fleet: Fleet, page: int) -> Json:
    """`run`, which differs for each call, and those of the rollout are set later."""

    def node_id(name: str) -> str:
        return str(fleet.host.admin.rest.json("GET", f"/v1/nodes/{name}")["uuid"])

    sample, size = fleet.sampled(SAMPLE), len(fleet.machines)
    rack = [fleet.sampled(it).name for it in LEASED]
    in_rollout = [it.name for it in fleet.machines if "wave" in it.extra()]
    large = [it.name for it in fleet.machines if it.is_leased and it.tenant == "large"]
    return identifiers(fleet, fleet.host.admin.rest) | {
        "size": size,
        "racks": size // RACK,
        "revision": fleet.status().revision,
        "page": page,
        "bulk": min(size, BULK_MAX),
        "imported": min(size, BULK_MAX) // 4,
        "with_bmc": sum(not it.is_light for it in fleet.machines),
        "node": sample.name,
        "mac": sample.mac(0),
        "serial": sample.serial,
        "instance": sample.instance,
        "bmc": sample.bmc_url,
        "tenant": sample.tenant,
        "rack": f"r{sample.rack}",
        "rack_nodes": rack,
        "rack_names": " ".join(rack),
        "rack_ids": " ".join(map(node_id, rack)),
        "rack_leased": len(rack),
        "large_nodes": large,
        "large_count": len(large),
        "rollout_nodes": in_rollout,
        "rollout_count": len(in_rollout),
        "group": f"g{sample.rack}",
        "group_size": len(GROUPED),
        "serviced": fleet.sampled(SERVICED).name,
        "spare": fleet.sampled(SPARE).name,
        "vacant": fleet.sampled(VACANT).name,
        "vacant_id": node_id(fleet.sampled(VACANT).name),
        "unfit": fleet.sampled(UNFIT).name,
        "marker": node_id(fleet.machines[size // 2].name),
        "new": NEW.name,
        "new_mac": NEW.mac(0),
        "new_bmc": NEW.bmc_url,
        "new_serial": NEW.serial,
        "console": CONSOLE_NODE,
        "console_lines": CONSOLE_LINES,
        "iso": SYSTEM_ISO,
    }
