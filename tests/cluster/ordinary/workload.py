"""Jobs that run concurrently on one cluster, undisturbed or disturbed."""

import json
import os
import select
import threading
from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import closing, contextmanager, nullcontext
from http.client import HTTPSConnection
from itertools import count, cycle

from tests.testbed.cluster import CACHE, Cluster
from tests.testbed.disturbances import Disturbances
from tests.testbed.web import HEADERS

from ..model.ramdisk import boot_server
from .rounds import Points, Rounds


class Workload:
    """With a seed, it is disturbed, and its cluster needs three members and two conductors."""

    def __init__(self, cluster: Cluster, seed: int | None = None) -> None:
        self.cluster, self.seed = cluster, seed
        self.numbers = count(1)
        self.rounds: Rounds | None = None
        # Jobs mostly wait: for a boot, a disk or a disturbance.
        self._pool = ThreadPoolExecutor(int(os.environ.get("ORDINARY_CONCURRENCY", 16 if seed is None else 32)))
        self._rest = threading.Condition()
        self._rest_requests, self._is_rest_paused = 0, False

    def start(self, **settings: object) -> None:
        """Starts the cluster, with further settings for its conductors."""
        cluster = self.cluster
        api: dict[str, object] = {"conductor_lease_milliseconds": 60_000}
        if self.seed is not None:
            # Fewer heartbeats save processor time, and a busy host causes no election.
            api["raft"] = {"heartbeat_milliseconds": 500, "election_timeout_milliseconds": 5_000}
        for member in cluster.members:
            cluster.start(member, {}, **api)
        cluster.start(CACHE)
        for name in cluster.conductors:
            # The nodes of finished jobs have no BMC for power sync to read.
            cluster.start(name, {}, http=boot_server(cluster, name), power_sync={"interval_seconds": 0}, **settings)
        if self.seed is not None:
            self._disturbances, self._next_member = Disturbances(cluster), cycle(cluster.members)
            actions = {
                "conductor restart": self._disturbances.restart_conductor,
                "node move": self._disturbances.move_nodes,
                "leader change": self._disturbances.change_leader,
                "restart from snapshot": self._restart_member,
            }
            self.rounds = Rounds(self.seed, actions)

    def submit(self, name: str, job: Callable[[Points], None]) -> Future[None]:
        """The name and the seed determine the job's disturbances."""

        def run() -> None:
            with self.rounds.job(name) if self.rounds else nullcontext(Points()) as points:
                job(points)

        return self._pool.submit(run)

    def close(self) -> None:
        """Waits for the jobs that run, and cancels the others."""
        try:
            self._pool.shutdown(cancel_futures=True)
        finally:
            if self.rounds:
                self.rounds.close()

    def check_after_jobs(self) -> None:
        self.cluster.check_servers()
        if self.rounds:
            self.rounds.check()
            self._disturbances.check_members_agree()

    @contextmanager
    def connect(self, token: str = "") -> Iterator[Callable[[str, str, object], tuple[int, str]]]:
        """Yields a function that sends a REST request once, and returns the status and the body.

        Without a token, the caller is an admin. The connection is reused, which saves a handshake for each poll.
        """
        cluster, tls = self.cluster, self.cluster.trust()
        headers: Mapping[str, str] = HEADERS | ({"X-Auth-Token": token} if token else {})
        if not token:
            tls.load_cert_chain(*(cluster.client_env[f"BESSEMER_{it}_FILE"] for it in ("CERTIFICATE", "KEY")))
        connection = HTTPSConnection(cluster.address(f"{cluster.members[0]}/http"), timeout=60, context=tls)

        def send(method: str, path: str, body: object) -> tuple[int, str]:
            with self.rest_request():
                # An idle connection is readable once the member has closed it.
                if connection.sock and select.select([connection.sock], [], [], 0)[0]:
                    connection.close()
                connection.request(method, path, None if body is None else json.dumps(body), headers)
                response = connection.getresponse()
                return response.status, response.read().decode()

        with closing(connection):
            yield send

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
            self._is_rest_paused = member == self.cluster.members[0]
            self._rest.wait_for(lambda: not (self._is_rest_paused and self._rest_requests))
        try:
            return self._disturbances.restart_member(member)
        finally:
            with self._rest:
                self._is_rest_paused = False
                self._rest.notify_all()
