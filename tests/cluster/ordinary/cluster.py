"""A cluster that concurrent jobs share, undisturbed or disturbed."""

import threading
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext
from http.client import HTTPSConnection
from itertools import cycle
from ssl import SSLContext

from tests.testbed.cluster import Cluster, Settings
from tests.testbed.disturbances import Disturbances

from .rounds import Points, Rounds


class JobCluster(Cluster):
    """With a seed, it is disturbed, and has three members and two conductors instead of one of each."""

    def __init__(self, seed: int | None) -> None:
        super().__init__(members=1 if seed is None else 3, conductors=1 if seed is None else 2)
        self.seed = seed
        self.rounds: Rounds | None = None
        self._rest = threading.Condition()
        self._rest_requests, self._is_rest_paused = 0, False

    def launch(self) -> None:
        # The nodes of finished jobs have no BMC for power sync to read.
        conductor: Settings = {"power_sync": {"interval_seconds": 0}}
        api: dict[str, object] = {"conductor_lease_milliseconds": 60_000}
        if self.seed is not None:
            # Fewer heartbeats save processor time, and a busy host causes no election.
            api["raft"] = {"heartbeat_milliseconds": 500, "election_timeout_milliseconds": 5_000}
        self.start_all(api=api, conductor=conductor)
        if self.seed is not None:
            self._disturbances, self._next_member = Disturbances(self), cycle(self.members)
            actions = {
                "conductor restart": self._disturbances.restart_conductor,
                "node move": self._disturbances.move_nodes,
                "leader change": self._disturbances.change_leader,
                "restart from snapshot": self._restart_member,
            }
            self.rounds = Rounds(self.seed, actions)
            self.callback(self.rounds.close)

    def job(self, name: str) -> AbstractContextManager[Points]:
        return self.rounds.job(name) if self.rounds else nullcontext(Points())

    def check_after_jobs(self) -> None:
        self.check_servers()
        if self.rounds:
            self.rounds.close()
            self.rounds.check()
            self._disturbances.check_members_agree()

    def connect(self, tls: SSLContext | None = None) -> HTTPSConnection:
        """Returns a connection to the REST API, by default an admin's. Reusing it saves a handshake for each poll."""
        return HTTPSConnection(self.address(f"{self.members[0]}/http"), timeout=60, context=tls or self._tls)

    @contextmanager
    def rest_request(self) -> Iterator[None]:
        """Delays a request while the member of `connect` restarts, because the jobs' REST clients never retry."""
        with self._rest:
            self._rest.wait_for(lambda: not self._is_rest_paused)
            self._rest_requests += 1
        try:
            yield
        finally:
            with self._rest:
                self._rest_requests -= 1
                self._rest.notify_all()

    def _restart_member(self) -> str:
        # Followers take turns, so that no round waits for an election. Later changes make each the leader.
        leader = self._disturbances.leader()[0]
        member = next(each for each in self._next_member if each != leader)
        with self._rest:
            self._is_rest_paused = member == self.members[0]
            self._rest.wait_for(lambda: not (self._is_rest_paused and self._rest_requests))
        try:
            return self._disturbances.restart_member(member)
        finally:
            with self._rest:
                self._is_rest_paused = False
                self._rest.notify_all()
