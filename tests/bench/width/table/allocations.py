"""Allocations, and groups with leases. A group counts as a page. The search for free nodes covers the fleet."""

from ..calls import cli, grpc, published, rest, rpc
from ..row import Feature, Has, Scope
from .common import NO_CONTENT

NODE, PAGE, FLEET = Scope.NODE, Scope.PAGE, Scope.FLEET
MEMBERS = Has(r"$group-\d", "$group_size")
GOLD = {"resource_class": "gold"}

JOB = {"name": "job", "spec": GOLD | {"owner": "visitor"}, "count": 4, "ttl_seconds": 3600, "same": "extra.rack"}
CREATE_JOB = grpc("Allocation.AllocateNodes", JOB, "job-4")
DELETE_JOB = cli("allocation delete --group job", "job")
LEASE = grpc(
    "Allocation.CreateAllocation", {"name": "one", "spec": {"owner": "visitor"}, "node": "$vacant"}, "$vacant_id"
)
DELETE_ONE = rest("DELETE /v1/allocations/one", NO_CONTENT)

FEATURES = [
    Feature(
        "allocation-show",
        NODE,
        [
            cli("allocation show $group-1", "team-"),
            *rpc("Allocation.GetAllocation", {"allocation": "$group-1"}, "team-"),
            rest("GET /v1/allocations/$group-1", "team-"),
        ],
    ),
    Feature(
        "node-allocation",
        NODE,
        [
            cli("allocation list --node $node", "$node"),
            *rpc("Allocation.ListAllocations", {"node": "$node"}, "$instance"),
            rest("GET /v1/allocations?node=$node", "$instance"),
        ],
    ),
    Feature(
        "allocation-page",
        PAGE,
        [
            *rpc("Allocation.ListAllocations", {"page_size": "$page"}, Has("node_id", "$page")),
            rest("GET /v1/allocations?limit=$page", Has("node_uuid", "$page")),
        ],
    ),
    Feature(
        "group-list",
        PAGE,
        [
            cli("allocation list --group $group", MEMBERS),
            *rpc("Allocation.ListAllocations", {"group": "$group"}, MEMBERS),
        ],
    ),
    Feature(
        "group-renew",
        PAGE,
        [
            cli("allocation renew --group $group", MEMBERS),
            *rpc("Allocation.RenewAllocations", {"group": "$group"}, MEMBERS),
        ],
    ),
    Feature(
        "lease-start",
        NODE,
        [
            cli("allocation create --name one --node $vacant --owner visitor", "$vacant"),
            LEASE,
            published("bessemer.events.node.$vacant_id", LEASE, "node.lease_started"),
        ],
        after=[DELETE_ONE],
    ),
    Feature(
        "allocation-create",
        FLEET,
        [
            cli("allocation create --name one --resource-class gold", "active"),
            *rpc("Allocation.CreateAllocation", {"name": "one", "spec": GOLD}, "node_id"),
            rest("POST /v1/allocations", '"active"', GOLD | {"name": "one"}),
        ],
        after=[DELETE_ONE],
    ),
    Feature(
        "group-create",
        FLEET,
        [
            cli(
                "allocation create --name job --resource-class gold --owner visitor --count 4 --ttl 1h "
                "--same extra.rack --addresses 10.1.0.10-99/24",
                "job-4",
            ),
            *rpc("Allocation.AllocateNodes", JOB | {"addresses": {"range": "10.1.0.10-99/24"}}, "job-4"),
        ],
        after=[DELETE_JOB],
    ),
    Feature(
        "group-grow",
        FLEET,
        [
            cli("allocation create --group job --count 2", "job-6"),
            *rpc("Allocation.AllocateNodes", {"group": "job", "count": 2}, "job-6"),
        ],
        before=[CREATE_JOB],
        after=[DELETE_JOB],
    ),
    Feature(
        "group-replace",
        FLEET,
        [
            cli("allocation replace job-1", "job-1"),
            *rpc("Allocation.ReplaceAllocation", {"allocation": "job-1"}, "job-1"),
        ],
        before=[
            CREATE_JOB,
            lambda it: it.values.update(replaced=it.rest.json("GET", "/v1/allocations/job-1")["node_uuid"]),
        ],
        after=[
            cli("node show $replaced", "replaced"),
            cli("node alert $replaced --source replaced --clear", "."),
            DELETE_JOB,
        ],
    ),
    Feature(
        "group-delete",
        PAGE,
        [DELETE_JOB, *rpc("Allocation.DeleteAllocation", {"group": "job"}, r"\A\Z")],
        before=[CREATE_JOB],
        after=[cli("allocation list --group job -o json", r"^\[\]")],
    ),
]
