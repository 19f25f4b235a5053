"""The operator's actions during an upgrade, as described in docs/guides/upgrading.md."""

from pathlib import Path

from testbed.cluster import CACHE, Cluster


class RollingCluster(Cluster):
    """Three members, two conductors and an image cache, which start with the `old` programs."""

    def __init__(self, old: Path, new: Path, directory: Path) -> None:
        super().__init__(old, directory, members=3, conductors=2)
        self.old, self.new = old, new
        # Shorter than the timeout of a stage, so that the error names the command that hangs.
        self.cli_seconds = 90
        self.images = self.dir / "images"
        # Simulated machines start the agent through this link, which stands in for the ramdisk.
        self._agent = self.dir / "bessemer-agent"

    def config(self, service: str) -> dict[str, object]:
        # Releases up to 0.2.0 refuse this table.
        return {key: value for key, value in super().config(service).items() if key != "logs"}

    def start_old(self) -> None:
        self.images.mkdir()
        self._agent.symlink_to(self.old / "bessemer-agent")
        conductor = {
            # A conductor that stops during a power-off can leave a simulated machine on without an
            # agent. The next conductor reboots it after this time, well within `cli_seconds`.
            "agent": {"silence_seconds": 20},
            "fake": {"machines_dir": str(self.dir / "machines"), "agent_program": str(self._agent)},
        }
        self.start_all(cache={"file_roots": [str(self.images)]}, conductor=conductor)
        for member in self.members:
            self._wait_for_member(member)
        self._wait_for_cache()

    def upgrade_member(self, member: str) -> None:
        if self.is_leader(member):
            self.transfer_leader(next(other for other in self.members if other != member))
        self.stop(member)
        self.start_again(member, self.new)
        self._wait_for_member(member)

    def upgrade_cache(self) -> None:
        self.stop(CACHE)
        self.start_again(CACHE, self.new)
        self._wait_for_cache()

    def upgrade_conductor(self, name: str) -> None:
        self.cli("conductor", "drain", name, "--wait")
        self.stop_conductor(name)
        self.start_again(name, self.new)
        self.cli("conductor", "resume", name)

    def upgrade_agent(self) -> None:
        staging = self._agent.with_suffix(".new")
        staging.symlink_to(self.new / "bessemer-agent")
        staging.replace(self._agent)

    def stop_conductor(self, name: str) -> None:
        self.stop(name)
        self.wait_until(lambda: not self.is_online(name), f"{name} to go offline")

    def is_leader(self, member: str) -> bool:
        return int(self.json("cluster", "status")["status"].get("leader_id", 0)) == self.member_id(member)

    def leader(self) -> str:
        """During an election, returns the first member."""
        return next(filter(self.is_leader, self.members), self.members[0])

    def transfer_leader(self, member: str) -> None:
        self.cli("cluster", "transfer-leader", self.member_id(member))
        self.wait_until(lambda: self.is_leader(member), f"{member} to lead")

    def rotated_members(self, offset: int) -> list[str]:
        """All members, starting at another one for each offset, so that each receives requests."""
        first = offset % len(self.members)
        return self.members[first:] + self.members[:first]

    def feature_level(self) -> int:
        """The current level, which the first releases report only in events."""
        types = "cluster.initialised,cluster.feature_level_raised"
        level, revision = 0, 0
        while True:
            page = self.rest("GET", f"/v1/events?after_revision={revision}&type={types}")
            for record in page["events"]:
                data = record["event"]["data"]
                level = data.get("to", data.get("feature_level", 0))
            if not page["more"]:
                return level
            revision = page["revision"]

    def _wait_for_cache(self) -> None:
        self.wait_until(lambda: self.json("image", "list") is not None, "the members to reach the image cache")

    def _wait_for_member(self, member: str) -> None:
        """Waits until the member responds, and the leader reports it as up and without lag."""

        def healthy() -> list[int]:
            peers = self.json("cluster", "status", members=[member])["members"]
            return [int(peer["id"]) for peer in peers if peer.get("up") and int(peer.get("lag", 1)) == 0]

        self.wait_until(lambda: self.member_id(member) in healthy(), f"{member} to catch up")
