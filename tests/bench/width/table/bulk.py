"""Commands for many nodes."""

import json

from bessemer.v1.node_pb2 import GetNodeRequest

from .. import rollout
from ..calls import cli, dashboard, grpc, rpc
from ..machines import BULK_MAX, Machine
from ..row import Context, Feature, Has, Scope
from ..values import IMPORTED
from .common import field, shows

PAGE, FLEET = Scope.PAGE, Scope.FLEET
NAME = r"n\d{6}"
RACK, LARGE, NEW = Has(NAME, "$rack_leased"), Has(NAME, "$large_count"), Has(NAME, "$imported")

IMPORT = cli("node import import.json", NEW)
DELETE = cli("node delete --select extra.pool=new --yes", NEW)


def write_import(context: Context) -> None:
    records = [Machine(IMPORTED + it).record() for it in range(context.values["imported"])]
    context.host.cluster.write("import.json", json.dumps({"nodes": records}))


def write_manifests(context: Context) -> None:
    """In several files, because one may have at most 32 MiB."""
    documents = [json.dumps(context.fleet.manifest(it)) for it in context.fleet.machines[-BULK_MAX:]]
    files = [context.host.cluster.write(f"fleet-{part}.yaml", "\n---\n".join(documents[part::4])) for part in range(4)]
    context.values["manifests"] = " ".join(f"-f {it}" for it in files)


def note_version(context: Context) -> None:
    context.values["version"] = context.fleet.sdk.nodes.GetNode(GetNodeRequest(node=context.values["node"])).version


FEATURES = [
    Feature(
        "apply-unchanged",
        FLEET,
        [cli("apply $manifests", Has("is up to date", "$bulk"))],
        before=[write_manifests, note_version],
        after=[grpc("Node.GetNode", {"node": "$node"}, r"(?m)^version: $version\b")],
    ),
    Feature(
        "apply-dry-run",
        FLEET,
        [cli("apply $manifests --dry-run", Has("is up to date", "$bulk"))],
        before=[write_manifests],
    ),
    Feature("node-import", FLEET, [IMPORT], before=[write_import], after=[DELETE]),
    Feature("bulk-delete", FLEET, [DELETE], before=[write_import, IMPORT]),
    Feature("bulk-update", FLEET, [cli("node set --select extra.pool=large --description $run", LARGE)]),
    Feature(
        "selection-preview",
        PAGE,
        [
            cli("node undeploy $rack_names --dry-run", RACK),
            dashboard("/selection", RACK, {"action": "undeploy", "node": "$rack_nodes", "include_skipped": "true"}),
        ],
    ),
    # A node that changes hands leaves the rollout, so each hand-over is followed by a new one.
    Feature(
        "rack-hand-over",
        PAGE,
        [
            cli("node set $rack_names --lessee $run --keep-system", RACK),
            *rpc("Node.HandOverNodes", {"nodes": "$rack_nodes", "lessee": "$run"}, RACK),
            dashboard("/hand-over", RACK, {"nodes": "$rack_ids", "role": "lessee", "project": "$run"}),
        ],
        after=[
            shows("$node", field("lessee", '"$run"')),
            grpc("Node.HandOverNodes", {"nodes": "$rack_nodes", "lessee": "$tenant"}, RACK),
            rollout.restart,
        ],
    ),
    Feature(
        "bulk-hand-over",
        FLEET,
        [
            cli("node set --select extra.pool=large --lessee $run --keep-system", LARGE),
            *rpc("Node.HandOverNodes", {"nodes": "$large_nodes", "lessee": "$run"}, LARGE),
        ],
        after=[
            grpc("Node.SelectNodes", {"selector": "lessee=$run", "action": "read"}, LARGE),
            rollout.abort,
            grpc("Node.HandOverNodes", {"nodes": "$large_nodes", "lessee": "large"}, LARGE),
            rollout.restart,
        ],
    ),
    Feature("secrets-rotate", FLEET, [cli("secrets rotate --new-key", "use the new key")]),
]
