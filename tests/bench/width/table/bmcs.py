"""Firmware, passwords, and the requests that reach a BMC."""

from ..calls import cli, dashboard, rest, rpc
from ..mocks import BIOS_SETTINGS
from ..row import Context, Feature, Has, Scope, Step
from .common import reaches

NODE, FLEET = Scope.NODE, Scope.FLEET
SETTINGS = Has(r"Option\d+", BIOS_SETTINGS)
DELETE_NEW: list[Step] = [reaches("$new", "manageable"), cli("node delete $new --yes", "$new")]


def write_login(context: Context) -> None:
    context.host.cluster.write("password", "factory\n")
    context.host.cluster.write(
        "factory.csv", context.fill("name,Serial Number,Factory Password\n$new,$new_serial,factory\n")
    )


FEATURES = [
    Feature(
        "node-firmware",
        NODE,
        [
            cli("node firmware $node", SETTINGS),
            *rpc("Node.GetNodeFirmware", {"node": "$node"}, SETTINGS),
            rest("GET /v1/nodes/$node/firmware", "CPLD"),
        ],
        in_ironic=True,
    ),
    Feature("node-bios", NODE, [rest("GET /v1/nodes/$node/bios?detail=true", SETTINGS)], in_ironic=True),
    Feature(
        "firmware-refresh",
        NODE,
        [cli("firmware refresh $node", "$node"), *rpc("Firmware.RefreshFirmware", {"node": "$node"}, r"\A\Z")],
    ),
    Feature(
        "firmware-status",
        FLEET,
        [
            cli("firmware status", "different"),
            *rpc("Firmware.GetFleetFirmware", {}, Has(r' nodes: "n\d+', "$with_bmc")),
            dashboard("/firmware", "different"),
        ],
    ),
    Feature(
        "drifted-nodes",
        FLEET,
        [
            cli("node list --select drift=different -o name", Has(r"n\d{6}", "$with_bmc")),
            *rpc("Node.SelectNodes", {"selector": "drift=different", "action": "read"}, Has(r"n\d{6}", "$with_bmc")),
        ],
    ),
    Feature(
        "node-health",
        NODE,
        [cli("node health $node", "(?i)ok"), *rpc("Node.GetNodeHealth", {"node": "$node", "refresh": True}, "(?i)ok")],
    ),
    # Each read is an event, and other rows read the history of `$node`.
    Feature(
        "password-read",
        NODE,
        [cli("node password $unfit", "pw-W"), *rpc("Node.RevealNodePassword", {"node": "$unfit"}, "pw-W")],
    ),
    Feature(
        "password-rotate",
        NODE,
        [cli("""node service $serviced --service-steps '[{"step": "management.rotate_password"}]' --wait""", "active")],
        after=[cli("node password $serviced", r"(?m)^(?!pw-)\S{16}$$")],
    ),
    Feature(
        "bmc-settings",
        NODE,
        [
            cli(
                "node service $serviced --wait --service-steps "
                """'[{"step": "management.apply_settings", "args": {"ntp_servers": ["$run.example.org"]}}]'""",
                "active",
            )
        ],
        after=[cli("node firmware $serviced", "$run")],
    ),
    Feature(
        "node-enroll",
        NODE,
        [cli("node enroll $new_bmc --name $new --username root --password-file password --yes", "$new")],
        before=[write_login],
        after=DELETE_NEW,
    ),
    Feature(
        "node-import-scan",
        NODE,
        [cli("node import factory.csv --username root --scan $new_bmc --yes", "$new")],
        before=[write_login],
        after=DELETE_NEW,
    ),
]
