"""The rolling upgrade, in the order of docs/cluster-operations.md: members, conductors, image cache, agent."""

import time
from pathlib import Path

import checks
from clients import Cli
from cluster import Cluster
from common import Failure, wait_until
from layout import CONDUCTOR_PORTS
from load import Load
from machines import Deployer, prepare_image
from processes import Processes
from writers import CliWriter, RestWriter

MIN_STAGE_SECONDS = 2
# The first operation to complete in a stage may have started before it; the second ran entirely within it.
MIN_STAGE_OPERATIONS = 2


class Scenario:
    """Starts a cluster of the `old` build and upgrades it to the `new` build."""

    def __init__(self, home: Path, processes: Processes, old: Path, new: Path) -> None:
        self._started = time.monotonic()
        self._processes = processes
        self._new = new
        self._old_cli, self._new_cli = Cli(old, home), Cli(new, home)
        self._cluster = Cluster(home, processes, self._old_cli)
        self._cluster.start(old)

        images = [prepare_image(name, home, self._old_cli) for name in ("image-a", "image-b")]
        self._writers = [CliWriter("old-cli", self._old_cli), CliWriter("new-cli", self._new_cli), RestWriter("rest")]
        self._deployers = [
            Deployer("old-cli-machine", "52:54:00:00:00:01", images, home, self._old_cli),
            Deployer("new-cli-machine", "52:54:00:00:00:02", images, home, self._new_cli),
        ]
        self._load = Load([*self._writers, *self._deployers])

    def run(self, expected_level: int | None) -> None:
        """Upgrades under load, verifies the result and stops the cluster."""
        try:
            self._load.start()
            self._cluster.transfer_leader(3)
            self._stage("all old")
            old_level = self._cluster.feature_level()
            old_tip = checks.chain_tip(self._old_cli)
            self._upgrade_members(old_level)
            self._upgrade_other_programs()
            # The leader raises the feature level by itself once every member and conductor supports it.
            if expected_level is not None:
                wait_until(
                    f"feature level {expected_level}", lambda: self._cluster.feature_level() == expected_level, 20
                )
        finally:
            self._load.cancel()
        self._load.finish()
        self._check()
        self._verify(old_level, old_tip)
        self._cluster.stop_members_and_cache()

    def _upgrade_members(self, old_level: int) -> None:
        cluster = self._cluster
        # The new build then has to load a snapshot of the old build on this member, and only a log on the others.
        self._old_cli.run("cluster", "snapshot", members=[1])
        cluster.upgrade_member(1, self._new)
        self._stage("member 1 new, old leader", leader=3)
        self._stage("member 1 new, new leader", leader=1)
        cluster.upgrade_member(2, self._new)
        self._stage("members 1 and 2 new, new leader", leader=2)
        self._stage("members 1 and 2 new, old leader", leader=3)
        if (level := cluster.feature_level()) != old_level:
            raise Failure(f"the feature level changed from {old_level} to {level} while member 3 was still old")

        cluster.upgrade_member(3, self._new)
        self._stage("all members new")
        if (level := cluster.feature_level()) != old_level:
            raise Failure(f"the feature level changed from {old_level} to {level} while the conductors were still old")

    def _upgrade_other_programs(self) -> None:
        for name in CONDUCTOR_PORTS:
            self._cluster.upgrade_conductor(name, self._new)
            self._stage(f"{name} new")
        self._cluster.upgrade_cache(self._new)
        self._stage("image cache new")
        self._cluster.install_agent(self._new)
        self._stage("agent new")

    def _stage(self, name: str, leader: int | None = None) -> None:
        """Keeps the current mix of versions until every client has made progress in it."""
        print(f"{time.monotonic() - self._started:5.0f} s  {name}", flush=True)
        if leader:
            self._cluster.transfer_leader(leader)
        earliest_end = time.monotonic() + MIN_STAGE_SECONDS
        goals = {client: client.completed + MIN_STAGE_OPERATIONS for client in self._load.clients}

        def is_done() -> bool:
            self._check()
            return time.monotonic() >= earliest_end and all(client.completed >= goal for client, goal in goals.items())

        # Longer than a client's own timeout, whose error names the operation that hangs.
        wait_until(f"every client to make progress in stage '{name}'", is_done, 120)

    def _check(self) -> None:
        self._processes.check()
        if errors := self._load.errors():
            raise Failure("\n".join(errors))

    def _verify(self, old_level: int, old_tip: str) -> None:
        for deployer in self._deployers:
            deployer.verify()
        # Conductors write events too, so the tip is stable only once they have stopped.
        self._cluster.stop_conductors()
        checks.verify_writes(self._writers)
        tip = checks.verify_history([self._old_cli, self._new_cli], old_tip)

        writes = ", ".join(f"{writer.completed} {writer.name}" for writer in self._writers)
        slowest = max(writer.slowest_seconds for writer in self._writers)
        print(f"writes         {writes}; none failed or lost; slowest {slowest:.1f} s")
        print(f"deployments    {sum(each.completed for each in self._deployers)}; every disk matched its image")
        print(f"feature level  {old_level} before, {self._cluster.feature_level()} after")
        print(f"chain tip      {tip} on every member")
