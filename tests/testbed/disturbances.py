"""Routine disturbances of a cluster. Each verifies that it has happened, and returns a description."""

import re
import select
from datetime import UTC, datetime
from http.client import HTTPSConnection

from .checks import Failure, check
from .cluster import LOST_CONNECTION, Cluster

Metrics = dict[str, int]


class Disturbances:
    """Needs TLS, three members and two conductors.

    One conductor is always drained, so that each restart and each move affects every node.
    """

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        # Reused, because the TLS handshakes of unoptimised programs would take much of a disturbance's time.
        self._connections = {
            member: HTTPSConnection(cluster.address(f"{member}/metrics"), timeout=60, context=cluster.trust())
            for member in cluster.members
        }
        for connection in self._connections.values():
            cluster.callback(connection.close)
        self._active, self._standby = cluster.conductors
        cluster.cli("conductor", "drain", self._standby, "--wait")

    def restart_conductor(self) -> str:
        cluster, conductor = self._cluster, self._active
        cluster.stop(conductor)
        stopped_at = datetime.now(UTC)
        cluster.start_again(conductor, cluster.programs)
        (since,) = (each["since"] for each in cluster.json("conductor", "list") if each["id"] == conductor)
        check(datetime.fromisoformat(since) > stopped_at, f"{conductor} has been registered since {since}")
        self._check_nodes_are_on(conductor)
        return f"restarted {conductor}"

    def move_nodes(self) -> str:
        old, new = self._active, self._standby
        self._check_nodes_are_on(old)
        self._cluster.cli("conductor", "resume", new)
        self._cluster.cli("conductor", "drain", old, "--wait")
        self._active, self._standby = new, old
        self._check_nodes_are_on(new)
        return f"moved the nodes to {new}"

    def change_leader(self) -> str:
        cluster = self._cluster
        leader, before = self.leader()
        successor = cluster.members[cluster.member_id(leader) % len(cluster.members)]
        cluster.cli("cluster", "transfer-leader", cluster.member_id(successor))
        leader, after = self.leader()
        check(leader == successor and after["term"] > before["term"], f"{leader} leads instead of {successor}")
        return f"made {successor} the leader"

    def restart_member(self, member: str) -> str:
        """Kills it, starts it from a snapshot of all that has happened so far, and waits until it serves again."""
        cluster, applied = self._cluster, self.leader()[1]["applied_index"]
        cluster.wait_until(lambda: self._raft(member)["applied_index"] >= applied, f"{member} to catch up")
        index = cluster.json("cluster", "snapshot", members=[member])["log_index"]
        check(index >= applied, f"the snapshot of {member} ends at entry {index}, before {applied}")
        # A clean stop takes three seconds.
        cluster.crash(member)
        cluster.start_again(member, cluster.programs)
        self.leader()
        # A member reports the snapshot that it has loaded. That can have entries that arrived during the request.
        loaded = self._raft(member)["snapshot_index"]
        check(loaded >= index, f"{member} has started from the snapshot of entry {loaded}, before {index}")
        cluster.rest("GET", "/v1/conductors", members=[member])
        return f"restarted {member} from its snapshot of entry {index}"

    def check_members_agree(self) -> None:
        """A member whose snapshot differs from the state would derive other events from the same log."""
        cluster = self._cluster

        def agree() -> bool:
            statuses = [cluster.json("cluster", "status", members=[member])["status"] for member in cluster.members]
            tips = {status["member_id"]: (status["revision"], status["hash"]) for status in statuses}
            check(len(tips) == len(statuses) and len(set(tips.values())) == 1, f"their histories end at {tips}")
            return True

        cluster.wait_until(agree, "the members to have the same history")

    def leader(self) -> tuple[str, Metrics]:
        """Waits until all members follow one leader, and returns it with its metrics."""
        leaders: list[tuple[str, Metrics]] = []

        def is_elected() -> bool:
            members = {member: self._raft(member) for member in self._cluster.members}
            leaders[:] = [(member, raft) for member, raft in members.items() if raft["is_leader"]]
            views = {(raft["has_leader"], raft["term"]) for raft in members.values()}
            return len(leaders) == 1 and views == {(1, leaders[0][1]["term"])}

        self._cluster.wait_until(is_elected, "the members to follow one leader")
        return leaders[0]

    def _check_nodes_are_on(self, conductor: str) -> None:
        """`reservation` is the holder of a busy node's claim, which follows the assignment with a delay."""

        def have_arrived() -> bool:
            nodes = self._cluster.rest("GET", "/v1/nodes?fields=name,conductor,reservation")["nodes"]
            others = [it for it in nodes if it["conductor"] != conductor or it["reservation"] not in (None, conductor)]
            check(not others, f"these are not: {others}")
            return True

        self._cluster.wait_until(have_arrived, f"all nodes to be on {conductor}")

    def _raft(self, member: str) -> Metrics:
        """Returns a member's Raft metrics, without their prefix."""
        connection = self._connections[member]
        # An idle connection is readable once the member has closed it.
        if connection.sock and select.select([connection.sock], [], [], 0)[0]:
            connection.close()
        try:
            connection.request("GET", "/metrics")
            text = connection.getresponse().read().decode()
        except LOST_CONNECTION as error:
            connection.close()
            raise Failure(f"{member} does not serve its metrics: {error}") from None
        found = re.findall(r"^bessemer_api_raft_(\w+) (\d+)$", text, re.MULTILINE)
        check(found, f"{member} has no Raft metrics: {text[:300]}")
        return {name: int(value) for name, value in found}
