"""The rolling upgrade in its documented order: members, image cache, conductors, agent."""

import time

import checks
from cluster import RollingCluster
from load import Load
from logins import SealedLogins
from machines import Deployer, prepare_image
from testbed.checks import check, wait_until
from testbed.cluster import CACHE
from writers import CliWriter, RestWriter

MIN_STAGE_SECONDS = 2
# The first operation to complete in a stage may have started before it; the second ran entirely within it.
MIN_STAGE_OPERATIONS = 2


class Scenario:
    """Starts a cluster of the `old` build and upgrades it to the `new` build."""

    def __init__(self, cluster: RollingCluster) -> None:
        self._started = time.monotonic()
        self._cluster = cluster
        cluster.start_old()

        images = [prepare_image(name, cluster) for name in ("image-a", "image-b")]
        self._writers = [
            CliWriter("old-cli", cluster, cluster.old),
            CliWriter("new-cli", cluster, cluster.new),
            RestWriter("rest", cluster),
        ]
        self._deployers = [
            Deployer("old-cli-machine", "52:54:00:00:00:01", images, cluster, cluster.old),
            Deployer("new-cli-machine", "52:54:00:00:00:02", images, cluster, cluster.new),
        ]
        self._load = Load([*self._writers, *self._deployers])
        self._logins = SealedLogins(cluster)

    def run(self, expected_level: int | None) -> None:
        """Upgrades under load, verifies the result and stops the cluster."""
        try:
            self._load.start()
            self._cluster.transfer_leader("api-3")
            self._stage("all old")
            old_level = self._cluster.feature_level()
            if old_level < checks.MEMBERS_COMPLETE_REQUESTS:
                checks.verify_new_cli_with_old_members(self._cluster)
            old_tip = checks.chain_tip(self._cluster, self._cluster.old)
            self._upgrade_members(old_level)
            self._upgrade_other_programs(old_level)
            # The leader raises the feature level by itself once every member and conductor supports it.
            if expected_level is not None:
                wait_until(lambda: self._cluster.feature_level() == expected_level, f"level {expected_level}")
        finally:
            self._load.cancel()
        self._load.finish()
        self._check()
        self._verify(old_level, old_tip)
        self._cluster.stop(CACHE, *self._cluster.members)

    def _upgrade_members(self, old_level: int) -> None:
        cluster = self._cluster
        # The new build then has to load a snapshot of the old build on this member, and only a log on the others.
        cluster.cli("cluster", "snapshot", members=["api-1"])
        cluster.upgrade_member("api-1")
        self._stage("member 1 new, old leader", leader="api-3")
        self._stage("member 1 new, new leader", leader="api-1")
        cluster.upgrade_member("api-2")
        self._stage("members 1 and 2 new, new leader", leader="api-2")
        self._stage("members 1 and 2 new, old leader", leader="api-3")
        self._check_level(old_level, "api-3")

        cluster.upgrade_member("api-3")
        self._stage("all members new")

    def _upgrade_other_programs(self, old_level: int) -> None:
        # New conductors send requests that an old cache does not support.
        self._cluster.upgrade_cache()
        self._stage("image cache new")
        self._check_versions(old_level)
        self._check_level(old_level, "every conductor")
        for name in self._cluster.conductors:
            self._cluster.upgrade_conductor(name)
            self._stage(f"{name} new")
        self._cluster.upgrade_agent()
        self._stage("agent new")

    def _check_versions(self, old_level: int) -> None:
        """Compares `cluster status` with `--version`, while only the conductors are old."""
        cluster = self._cluster
        old = cluster.cli("--version", programs=cluster.old).split()[-1]
        new = cluster.cli("--version", programs=cluster.new).split()[-1]
        expected = [new] * (len(cluster.members) + 1) + [old] * len(cluster.conductors)

        def is_reported() -> bool:
            status = cluster.json("cluster", "status", programs=cluster.new)["versions"]
            versions = [process.get("version") for process in status["processes"]]
            return versions == expected and int(status["feature_level"]) == old_level

        cluster.wait_until(is_reported, f"`cluster status` to report level {old_level} and the versions {expected}")

    def _check_level(self, old_level: int, still_old: str) -> None:
        level = self._cluster.feature_level()
        check(level == old_level, f"the feature level went from {old_level} to {level} while {still_old} was old")

    def _stage(self, name: str, leader: str | None = None) -> None:
        """Keeps the current mix of versions until every client has made progress in it."""
        print(f"{time.monotonic() - self._started:5.0f} s  {name}", flush=True)
        if leader:
            self._cluster.transfer_leader(leader)
        earliest_end = time.monotonic() + MIN_STAGE_SECONDS
        goals = {client: client.completed + MIN_STAGE_OPERATIONS for client in self._load.clients}
        self._logins.seal()

        def is_done() -> bool:
            self._check()
            return time.monotonic() >= earliest_end and all(client.completed >= goal for client, goal in goals.items())

        wait_until(is_done, f"every client to make progress in stage '{name}'")

    def _check(self) -> None:
        self._cluster.check_servers()
        errors = self._load.errors()
        check(not errors, "\n".join(errors))

    def _verify(self, old_level: int, old_tip: str) -> None:
        for deployer in self._deployers:
            deployer.verify()
        self._logins.verify()
        # Conductors write events too, so the tip is stable only once they have stopped.
        for name in self._cluster.conductors:
            self._cluster.stop_conductor(name)
        checks.verify_writes(self._cluster, self._writers)
        tip = checks.verify_history(self._cluster, old_tip)

        writes = ", ".join(f"{writer.completed} {writer.name}" for writer in self._writers)
        slowest = max(writer.slowest_seconds for writer in self._writers)
        print(f"writes         {writes}; none failed or lost; slowest {slowest:.1f} s")
        print(f"deployments    {sum(each.completed for each in self._deployers)}; every disk matched its image")
        print(f"passwords      {self._logins.count} sealed; every BMC accepted its own")
        print(f"feature level  {old_level} before, {self._cluster.feature_level()} after")
        print(f"chain tip      {tip} on every member")
