"""Requests about one node and its ports."""

from ..calls import cli, dashboard, published, rest, rpc, sdk, until
from ..row import Feature, Has, Scope
from .common import ACCEPTED, NO_CONTENT, REDIRECTED, field, patch, provision, reaches, shows

NODE = Scope.NODE
EMPTY = r"\[\]"
VIF = "7f1c2a9e-5b7d-4c53-9a55-0d3f6e1b8c42"
INSTANCE = "3b0e8f64-21c7-4f0a-b1d9-6a4c5e7d9f10"

DESCRIBE = rest("PATCH /v1/nodes/$serviced", "$run", patch("/description", "$run"))
CREATE = rest("POST /v1/nodes", "$new", {"name": "$new", "driver": "fake-hardware"})
DELETE = rest("DELETE /v1/nodes/$new", NO_CONTENT)
ATTACH = rest("POST /v1/nodes/$spare/vifs", NO_CONTENT, {"id": VIF})
DETACH = rest(f"DELETE /v1/nodes/$spare/vifs/{VIF}", NO_CONTENT)
SET_ISO = rest("PATCH /v1/nodes/$spare", "$iso", patch("/instance_info/boot_iso", "$iso"))
DEPLOY = provision("$spare", "active", configdrive={"user_data": "#cloud-config\n"})
UNDEPLOY = provision("$spare", "deleted")
ISO_SYSTEM = {"node": "$spare", "deployment": {"boot_iso": "$iso"}}
IS_ACTIVE, IS_AVAILABLE = reaches("$spare", "active"), reaches("$spare", "available")
CLEAR_ALERT = cli("node alert $spare --source bench --clear", "$spare")

FEATURES = [
    Feature(
        "node-show",
        NODE,
        [
            cli("node show $node", "$id"),
            *rpc("Node.GetNode", {"node": "$node"}, "$id"),
            shows("$node", "$id"),
            dashboard("/nodes/$id", "$serial"),
        ],
        in_ironic=True,
    ),
    Feature(
        "node-show-as-tenant",
        NODE,
        [cli("node show $node", "$id"), *rpc("Node.GetNode", {"node": "$node"}, "$id"), shows("$node", "$id")],
        as_tenant=True,
    ),
    Feature("node-states", NODE, [rest("GET /v1/nodes/$node/states", '"active"')], in_ironic=True),
    Feature("node-by-instance", NODE, [rest("GET /v1/nodes?instance_uuid=$instance", "$id")], in_ironic=True),
    Feature(
        "node-validate",
        NODE,
        [
            cli("node validate $node", "network"),
            *rpc("Node.ValidateNode", {"node": "$node"}, r'"network"\s+result: true'),
            rest("GET /v1/nodes/$node/validate", field("network", r"\{[^}]*true")),
        ],
        in_ironic=True,
    ),
    Feature("node-inventory", NODE, [rest("GET /v1/nodes/$node/inventory", "$serial")], in_ironic=True),
    Feature(
        "node-update",
        NODE,
        [
            cli("node set $serviced --description $run", "$serviced"),
            *rpc(
                "Node.UpdateNode",
                {"node": "$serviced", "spec": {"description": "$run"}, "update_mask": "spec.description"},
                "$run",
            ),
            DESCRIBE,
            published("bessemer.events.node.$serviced_id", DESCRIBE, "$run"),
        ],
        after=[shows("$serviced", "$run")],
        in_ironic=True,
    ),
    Feature("node-summary", NODE, [published("bessemer.summaries.node.$serviced_id", DESCRIBE, "$serviced")]),
    Feature("node-edit-form", NODE, [dashboard("/nodes/$id/edit", "$bmc")]),
    Feature(
        "node-claim",
        NODE,
        [rest("PATCH /v1/nodes/$spare", INSTANCE, patch("/instance_uuid", INSTANCE))],
        after=[rest("PATCH /v1/nodes/$spare", "$spare", [{"op": "remove", "path": "/instance_uuid"}])],
        in_ironic=True,
    ),
    Feature(
        "node-create",
        NODE,
        [
            cli("node create --name $new --driver fake", "$new"),
            *rpc("Node.CreateNode", {"name": "$new", "spec": {"driver": "fake"}}, "$new"),
            CREATE,
        ],
        after=[DELETE],
        in_ironic=True,
    ),
    Feature(
        "node-delete",
        NODE,
        [
            cli("node delete $new --yes", "$new"),
            *rpc("Node.DeleteNode", {"node": "$new"}, r"\A\Z"),
            DELETE,
            dashboard("/nodes/$new/delete", REDIRECTED, {}),
        ],
        before=[CREATE],
        after=[cli("node list --select name=$new -o json", r"^\[\]")],
        in_ironic=True,
    ),
    Feature(
        "maintenance",
        NODE,
        [
            cli("node maintenance on $spare --reason $run", "$spare"),
            *rpc("Node.SetNodeMaintenance", {"node": "$spare", "maintenance": True, "reason": "$run"}, "$run"),
            rest("PUT /v1/nodes/$spare/maintenance", ACCEPTED, {"reason": "$run"}),
            dashboard("/nodes/$spare_id/maintenance", REDIRECTED, {"reason": "$run"}),
        ],
        after=[shows("$spare", "$run"), rest("DELETE /v1/nodes/$spare/maintenance", ACCEPTED)],
        in_ironic=True,
    ),
    Feature(
        "alert-raise",
        NODE,
        [
            cli("node alert $spare --source bench $run", "$spare"),
            *rpc("Node.SetNodeAlert", {"node": "$spare", "source": "bench", "message": "$run"}, "$run"),
        ],
        after=[cli("node show $spare", "$run"), CLEAR_ALERT],
    ),
    Feature(
        "alert-show",
        NODE,
        [
            cli("node show $unfit", "a GPU is lost"),
            *rpc("Node.GetNode", {"node": "$unfit"}, "a GPU is lost"),
            dashboard("/nodes/$unfit", "a GPU is lost"),
        ],
    ),
    Feature(
        "node-ports",
        NODE,
        [
            cli("port list --node $node", "$mac"),
            *rpc("Port.ListPorts", {"node": "$node"}, "$mac"),
            rest("GET /v1/nodes/$id/ports", "$mac"),
            dashboard("/nodes/$id/network", "$mac"),
        ],
        in_ironic=True,
    ),
    Feature("ports-by-node", NODE, [rest("GET /v1/ports/detail?node=$id", Has("switch_id", 2))], in_ironic=True),
    Feature(
        "port-by-address",
        NODE,
        [*rpc("Port.GetPort", {"port": "$mac"}, "$port"), rest("GET /v1/ports/detail?address=$mac", "$port")],
        in_ironic=True,
    ),
    Feature(
        "port-update",
        NODE,
        [
            cli("port set $mac --extra note=$run", "$mac"),
            *rpc(
                "Port.UpdatePort",
                {"port": "$mac", "spec": {"description": "$run"}, "update_mask": "spec.description"},
                "$run",
            ),
            rest("PATCH /v1/ports/$port", "$run", patch("/extra/note", "$run")),
        ],
        after=[rest("GET /v1/ports/$port", "$run")],
        in_ironic=True,
    ),
    Feature(
        "port-create",
        NODE,
        [
            cli("port create $spare $new_mac", "$new_mac"),
            *rpc("Port.CreatePort", {"node": "$spare", "spec": {"address": "$new_mac"}}, "$new_mac"),
            rest("POST /v1/ports", "$new_mac", {"node_uuid": "$spare_id", "address": "$new_mac"}),
        ],
        after=[
            lambda it: it.values.update(it.rest.json("GET", it.fill("/v1/ports?address=$new_mac"))["ports"][0]),
            rest("DELETE /v1/ports/$uuid", NO_CONTENT),
        ],
        in_ironic=True,
    ),
    # Nova asks for these three lists for each instance, and in this fleet they are empty.
    Feature("node-portgroups", NODE, [rest("GET /v1/portgroups?node=$id", field("portgroups", EMPTY))], in_ironic=True),
    Feature(
        "node-connectors",
        NODE,
        [rest("GET /v1/volume/connectors?node=$id", field("connectors", EMPTY))],
        in_ironic=True,
    ),
    Feature("node-vifs", NODE, [rest("GET /v1/nodes/$node/vifs", field("vifs", EMPTY))], in_ironic=True),
    Feature("vif-attach", NODE, [ATTACH], after=[DETACH], in_ironic=True),
    Feature("vif-detach", NODE, [DETACH], before=[ATTACH], in_ironic=True),
    Feature(
        "reboot",
        NODE,
        [
            cli("node power reboot $serviced", "$serviced"),
            *rpc("Node.SetNodePower", {"node": "$serviced", "target": "POWER_TARGET_REBOOT"}, "$serviced_id"),
            rest("PUT /v1/nodes/$serviced/states/power", ACCEPTED, {"target": "rebooting"}),
            dashboard("/nodes/$serviced_id/reboot", REDIRECTED, {}),
        ],
        after=[until(shows("$serviced", field("target_power_state", "null"))), reaches("$serviced", "active")],
        in_ironic=True,
    ),
    Feature(
        "deploy-preview",
        NODE,
        [
            cli("node deploy $spare --boot-iso $iso --dry-run", "boot_ramdisk"),
            *rpc("Node.PreviewOrder", {"deploy": ISO_SYSTEM}, "boot_ramdisk"),
            dashboard("/nodes/$spare_id/deploy", "$spare"),
        ],
    ),
    Feature(
        "deploy",
        NODE,
        [
            cli("node deploy $spare --boot-iso $iso --user-data user-data", "$spare"),
            *rpc("Node.SubmitOrder", {"deploy": ISO_SYSTEM}, "$spare_id"),
            DEPLOY,
        ],
        before=[SET_ISO],
        after=[IS_ACTIVE, UNDEPLOY, IS_AVAILABLE],
        in_ironic=True,
    ),
    Feature(
        "undeploy",
        NODE,
        [
            cli("node undeploy $spare", "$spare"),
            *rpc("Node.UndeployNode", {"node": "$spare"}, "$spare_id"),
            UNDEPLOY,
        ],
        before=[SET_ISO, DEPLOY, IS_ACTIVE],
        after=[IS_AVAILABLE],
        in_ironic=True,
    ),
    Feature("wait-for-state", NODE, [sdk(lambda client, it: client.wait_for_state(it["node"], "active"), "$id")]),
    Feature(
        "node-operations",
        NODE,
        [
            cli("operation list --node $node", "deploy"),
            *rpc("Operation.ListOperations", {"filter": {"node": "$node"}}, "deploy"),
        ],
    ),
    Feature(
        "operation-log",
        NODE,
        [
            cli("node logs $node", "boot_ramdisk"),
            *rpc("Log.GetNodeLogs", {"node": "$node"}, "boot_ramdisk"),
            dashboard("/nodes/$id/logs", "boot_ramdisk"),
        ],
    ),
    Feature(
        "console-log",
        NODE,
        [
            cli("node logs $console --console", Has("Started a service", "$console_lines")),
            *rpc("Log.GetConsoleLog", {"node": "$console"}, Has("Started a service", "$console_lines")),
        ],
    ),
]
