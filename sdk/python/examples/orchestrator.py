"""Drains each node of a rollout before its turn, and uncordons it afterwards.

Start the rollout with `--wait-for-release`. In both commands, `{name}` stands for the node's name.
They run without a shell, and must be idempotent. DRAIN must not exit until the node is empty.

A node whose drain fails is skipped. A node that fails in the rollout stays drained, and the exit
status is then 1, as it is after an abort.

A file in STATE_DIR marks each node from before its drain until after its uncordon. A restart
therefore forgets no drained node, and never uncordons a node that only someone else has drained.
Run one orchestrator for each rollout.

It finds the site and its credentials as the `bessemer` command does.
"""

import argparse
import logging
import shlex
import subprocess
import sys
import time
from dataclasses import dataclass, field
from pathlib import Path

from bessemer import Client, ConfigurationError, Refused, Unreachable
from bessemer.v1.rollout_pb2 import GetRolloutRequest, RolloutNode, RolloutNodeRequest, RolloutStatus

POLL_SECONDS = 1
ENDED = ("completed", "aborted")


def start(command: str, node: RolloutNode) -> subprocess.Popen[bytes]:
    words = [word.replace("{name}", node.name or node.node_id) for word in shlex.split(command)]
    logging.info("running %s", shlex.join(words))
    return subprocess.Popen(words, stdin=subprocess.DEVNULL)


@dataclass
class Orchestrator:
    client: Client
    rollout_id: str
    drain: str
    uncordon: str
    markers: Path
    # By node id. Nodes drain concurrently, within the rollout's limits.
    drains: dict[str, subprocess.Popen[bytes]] = field(default_factory=dict)

    def run(self) -> RolloutStatus:
        while True:
            try:
                if status := self.reconcile():
                    return status
            except Unreachable as error:
                logging.warning("%s", error)
            time.sleep(POLL_SECONDS)

    def reconcile(self) -> RolloutStatus | None:
        """Returns the rollout's final status once nothing is left to do."""
        for node_id, process in list(self.drains.items()):
            if process.poll() is not None:
                self.report_drain(node_id, process.returncode)
                del self.drains[node_id]

        status = self.client.rollouts.GetRollout(GetRolloutRequest(rollout=self.rollout_id)).status
        has_ended = status.state in ENDED
        nodes = [node for node in status.nodes if node.node_id not in self.drains]
        marked = {marker.name for marker in self.markers.iterdir()}
        # After an abort, a node that has not started is `pending`.
        finished = ("succeeded", "skipped", "pending") if has_ended else ("succeeded", "skipped")
        uncordoned = [self.try_uncordon(node) for node in nodes if node.node_id in marked and node.state in finished]
        if not all(uncordoned):
            return None  # Another drain could take more of a rack out of service than its limit allows.

        for node in nodes:
            if node.state == "waiting" and status.state == "running":
                (self.markers / node.node_id).touch()
                self.drains[node.node_id] = start(self.drain, node)
        return status if has_ended and not status.in_flight_count and not self.drains else None

    def report_drain(self, node_id: str, exit_status: int) -> None:
        request = RolloutNodeRequest(rollout=self.rollout_id, node=node_id)
        try:
            if exit_status == 0:
                self.client.rollouts.ReleaseRolloutNode(request)
            else:
                request.reason = f"its drain failed with status {exit_status}"
                self.client.rollouts.SkipRolloutNode(request)
        except Refused as refusal:
            # During the drain, the rollout may have been aborted, or someone else released the node.
            if refusal.reason not in ("ROLLOUT_NOT_RUNNING", "INVALID_FIELD"):
                raise
            logging.warning("%s", refusal)

    def try_uncordon(self, node: RolloutNode) -> bool:
        marker = self.markers / node.node_id
        if start(self.uncordon, node).wait() != 0:
            logging.error("cannot uncordon %s; retrying until that succeeds or %s is deleted", node.name, marker)
            return False
        marker.unlink(missing_ok=True)
        return True


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("api", nargs="?", help="the site's URLs, separated by commas; they use no context")
    parser.add_argument("--context", help="a context of the `bessemer` command")
    parser.add_argument("rollout", help="name or id")
    parser.add_argument("--drain", required=True)
    parser.add_argument("--uncordon", required=True)
    parser.add_argument("--state-dir", required=True, type=Path)
    arguments = parser.parse_intermixed_args()
    logging.basicConfig(level=logging.INFO)
    with Client.from_environment(arguments.context, urls=arguments.api, actor="orchestrator") as client:
        rollout = client.rollouts.GetRollout(GetRolloutRequest(rollout=arguments.rollout))
        if not rollout.spec.wait_for_release:
            parser.error("the rollout was started without --wait-for-release")
        # A later rollout can have the same name.
        markers = arguments.state_dir / rollout.metadata.id
        markers.mkdir(parents=True, exist_ok=True)
        status = Orchestrator(client, rollout.metadata.id, arguments.drain, arguments.uncordon, markers).run()
    for node in status.nodes:
        if node.state == "failed":
            logging.error("%s has failed, and was not uncordoned: %s", node.name or node.node_id, node.reason)
    return int(status.state != "completed" or status.failed_count > 0)


if __name__ == "__main__":
    try:
        sys.exit(main())
    except (ConfigurationError, Refused, Unreachable) as error:
        sys.exit(f"error: {error}")
