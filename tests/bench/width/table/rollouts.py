"""The waiting rollout."""

from .. import rollout
from ..calls import cli, dashboard, grpc, rpc
from ..row import Feature, Has, Scope
from .common import REDIRECTED

NODE, FLEET = Scope.NODE, Scope.FLEET
ITS_NODES = Has(r"n\d{6}", "$rollout_count")
ROLLOUT = {"rollout": "$rollout"}
TURN = ROLLOUT | {"node": "$pending"}

FEATURES = [
    Feature(
        "rollout-status",
        FLEET,
        [
            cli("rollout status $rollout", "waiting"),
            *rpc("Rollout.GetRollout", ROLLOUT, ITS_NODES),
            dashboard("/rollouts/$rollout", "Release"),
        ],
    ),
    Feature(
        "rollout-list",
        FLEET,
        [
            cli("rollout list", "running"),
            *rpc("Rollout.ListRollouts", {}, "$rollout"),
            dashboard("/rollouts", "$rollout"),
        ],
    ),
    Feature(
        "rollout-release",
        NODE,
        [
            cli("rollout release $rollout $pending", "pending"),
            *rpc("Rollout.ReleaseRolloutNode", TURN, "$pending"),
            dashboard("/rollouts/$rollout/nodes/$pending/release", REDIRECTED, {}),
        ],
        before=[rollout.choose_pending],
        after=[grpc("Node.GetNode", {"node": "$pending"}, 'state: "released"')],
    ),
    Feature(
        "rollout-skip",
        NODE,
        [
            cli("rollout skip $rollout $pending", "(?i)skip"),
            *rpc("Rollout.SkipRolloutNode", TURN, "skipped"),
            dashboard("/rollouts/$rollout/nodes/$pending/skip", REDIRECTED, {}),
        ],
        before=[rollout.choose_pending],
        after=[grpc("Node.GetNode", {"node": "$pending"}, r"(?s)\A(?!.*rollout \{).")],
    ),
    Feature(
        "rollout-pause",
        FLEET,
        [
            cli("rollout pause $rollout", "paused"),
            *rpc("Rollout.PauseRollout", ROLLOUT, "paused"),
            dashboard("/rollouts/$rollout/pause", REDIRECTED, {}),
        ],
        after=[cli("rollout list", "paused"), grpc("Rollout.ResumeRollout", ROLLOUT, "running")],
    ),
    Feature(
        "rollout-plan",
        FLEET,
        [cli(f"rollout plan {rollout.OPTIONS}", "Restarts"), *rpc("Rollout.PlanRollout", rollout.REQUEST, ITS_NODES)],
        before=[rollout.abort],
        after=[rollout.restart],
    ),
    Feature(
        "rollout-start",
        FLEET,
        [cli(rollout.START, "Restarts"), *rpc("Rollout.CreateRollout", rollout.REQUEST, ITS_NODES)],
        before=[rollout.abort],
        after=[rollout.follow],
    ),
    Feature(
        "rollout-abort",
        FLEET,
        [cli("rollout abort $rollout", "aborted"), *rpc("Rollout.AbortRollout", ROLLOUT, "aborted")],
        after=[rollout.restart],
    ),
]
