"""Events, backups and restores."""

from bessemer import Client
from tests.testbed.redfish import Json

from ..calls import cli, dashboard, replayed, rest, rpc, sdk
from ..drill import RESTORE
from ..row import Context, Feature, Has, Scope

NODE, PAGE, FLEET = Scope.NODE, Scope.PAGE, Scope.FLEET
STATE_CHANGE = "provision_state_changed"
TIP = r"[0-9a-f]{64}@\d+"
BACKUP = cli("cluster backup site.backup", r"[0-9a-f]{64}")


def remove_export(context: Context) -> None:
    """The command would otherwise compare the new export with the old one."""
    (context.host.cluster.dir / "events.jsonl").unlink()


def verify(client: Client, _: Json) -> str:
    return str(client.verify_history().tip)


FEATURES = [
    Feature(
        "node-events",
        NODE,
        [
            cli("node history $node --events", STATE_CHANGE),
            *rpc("Event.ListEvents", {"filter": {"node": "$node"}, "page_size": 20}, STATE_CHANGE),
            dashboard("/events?node=$id", "$node"),
            replayed("bessemer.events.node.$id", STATE_CHANGE),
        ],
    ),
    Feature(
        "node-history", NODE, [cli("node history $node", "deploy"), rest("GET /v1/nodes/$node/history", "deploying")]
    ),
    Feature(
        "node-at-revision",
        NODE,
        [
            cli("node show $node --at $revision", "$id"),
            *rpc("Node.GetNode", {"node": "$node", "at_revision": "$revision"}, "$id"),
        ],
    ),
    Feature(
        "event-page",
        PAGE,
        [*rpc("Event.ListEvents", {"page_size": "$page"}, Has("record:", "$page")), dashboard("/events", r"node\.")],
    ),
    Feature("snapshot", FLEET, [cli("cluster snapshot", "(?i)snapshot")]),
    Feature("event-verify", FLEET, [cli("event verify", TIP), sdk(verify, TIP)], reads_history=True),
    Feature("event-replay", FLEET, [replayed("bessemer.events.>", Has(STATE_CHANGE, "$size"))], reads_history=True),
    Feature("event-export", FLEET, [cli("event export events.jsonl", TIP)], after=[remove_export], reads_history=True),
    Feature("backup", FLEET, [BACKUP], reads_history=True),
    Feature(
        "restore",
        FLEET,
        [cli(f"{RESTORE} --no-start", "The backup restores site")],
        before=[BACKUP],
        reads_history=True,
    ),
    Feature("holds", FLEET, [cli("cluster holds", Has(r"n\d{6}", "$size"))], on_copy=True),
    Feature(
        "release-all",
        FLEET,
        [cli("cluster release --all", "(?i)released")],
        after=[cli("cluster holds -o json", r"^\[\]")],
        on_copy=True,
    ),
]
