"""Pages, and reads of the whole fleet."""

from bessemer import Client
from bessemer.v1.node_pb2 import ListNodesRequest
from tests.testbed.redfish import Json

from ..calls import cli, dashboard, metrics, rest, rpc, sdk
from ..row import Feature, Has, Scope

PAGE, FLEET = Scope.PAGE, Scope.FLEET
NAME, ADDRESS = r"n\d{6}", "52:54:"
PAGE_OF_NODES, ALL_NODES = Has(rf"{NAME}|bystander|console\b", "$page"), Has(NAME, "$size")
RACK_OF_NODES, UNFIT_NODES = Has(NAME, "$rack_leased"), Has(NAME, "$racks")
NOVA_FIELDS = "uuid,name,power_state,provision_state,maintenance,properties,instance_uuid,traits,resource_class"


def list_names(client: Client, _: Json) -> list[str]:
    return [it.metadata.name for it in client.nodes.iter_nodes(ListNodesRequest(page_size=1000))]


def load_cache(client: Client, _: Json) -> list[str]:
    with client.node_cache() as cache:
        return [it.metadata.name for it in cache.nodes()]


FEATURES = [
    Feature(
        "node-page",
        PAGE,
        [
            *rpc("Node.ListNodes", {"page_size": "$page"}, PAGE_OF_NODES),
            rest("GET /v1/nodes?limit=$page", PAGE_OF_NODES),
        ],
    ),
    Feature("node-page-detail", PAGE, [rest("GET /v1/nodes/detail?limit=$page", PAGE_OF_NODES)]),
    Feature(
        "node-page-after-marker",
        PAGE,
        [rest(f"GET /v1/nodes?limit=$page&marker=$marker&fields={NOVA_FIELDS}", PAGE_OF_NODES)],
    ),
    Feature(
        "node-page-available",
        PAGE,
        [
            *rpc(
                "Node.ListNodes", {"page_size": "$page", "filter": {"provision_states": ["available"]}}, PAGE_OF_NODES
            ),
            rest("GET /v1/nodes?limit=$page&provision_state=available", PAGE_OF_NODES),
        ],
    ),
    Feature(
        "tenant-nodes",
        PAGE,
        [
            cli("node list", RACK_OF_NODES),
            *rpc("Node.ListNodes", {}, RACK_OF_NODES),
            rest("GET /v1/nodes", RACK_OF_NODES),
        ],
        as_tenant=True,
    ),
    Feature(
        "port-page",
        PAGE,
        [
            *rpc("Port.ListPorts", {"page_size": "$page"}, Has(ADDRESS, "$page")),
            rest("GET /v1/ports/detail?limit=$page", Has(ADDRESS, "$page")),
        ],
    ),
    Feature(
        "operation-page",
        PAGE,
        [
            cli("operation list --limit $page", Has("succeeded|failed|running", "$page")),
            *rpc("Operation.ListOperations", {"page_size": "$page"}, Has("succeeded|failed|running", "$page")),
        ],
    ),
    Feature(
        "node-list",
        FLEET,
        [cli("node list", ALL_NODES), sdk(list_names, ALL_NODES), dashboard("/fleet.json", ALL_NODES)],
    ),
    Feature("node-list-names", FLEET, [cli("node list -o name", ALL_NODES)]),
    Feature("node-cache", FLEET, [sdk(load_cache, ALL_NODES)]),
    Feature("port-list", FLEET, [cli("port list", Has(ADDRESS, "$size"))]),
    # This page has a map and the counts of all nodes.
    Feature("fleet-page", FLEET, [dashboard("/", PAGE_OF_NODES)]),
    Feature(
        "node-search",
        FLEET,
        [
            cli("node list --select extra.rack=$rack", RACK_OF_NODES),
            *rpc("Node.SelectNodes", {"selector": "extra.rack=$rack", "action": "read"}, RACK_OF_NODES),
            rest("GET /v1/nodes?lessee=$tenant", RACK_OF_NODES),
            dashboard("/?q=$mac", "$node"),
        ],
    ),
    Feature(
        "unfit-nodes",
        FLEET,
        [
            cli("node list --select availability=unfit", UNFIT_NODES),
            *rpc("Node.SelectNodes", {"selector": "alert=dcgm", "action": "read"}, UNFIT_NODES),
            dashboard("/?state=attention&group=extra.rack", NAME),
        ],
    ),
    Feature(
        "node-counts",
        FLEET,
        [
            cli("node list --count-by resource_class,extra.rack,tenant", Has("gold", "$racks")),
            *rpc("Node.CountNodes", {"keys": ["resource_class", "extra.rack", "tenant"]}, Has("gold", "$racks")),
            metrics("bessemer_api_nodes_by_availability"),
        ],
    ),
    Feature("waiting-nodes", FLEET, [dashboard("/stuck", "nodes? waits?")]),
    Feature(
        "cluster-status",
        FLEET,
        [
            cli("cluster status", "available"),
            *rpc("Cluster.GetStatus", {}, "available"),
            dashboard("/cluster", "host-1"),
        ],
    ),
    Feature(
        "conductors",
        FLEET,
        [
            cli("conductor list", "host-1"),
            *rpc("Cluster.ListConductors", {}, "host-1"),
            rest("GET /v1/conductors", "host-1"),
        ],
    ),
    Feature(
        "settings",
        PAGE,
        [cli("cluster settings", "boot_seconds"), *rpc("Cluster.GetSiteSettings", {}, "boot_seconds")],
    ),
    Feature(
        "doctor",
        FLEET,
        [
            cli("doctor", "dcgm", may_report_problems=True),
            *rpc("Cluster.GetDiagnosis", {}, "dcgm"),
            dashboard("/doctor", "dcgm"),
        ],
    ),
]
