"""The operator's actions on the test cluster, as described in docs/cluster-operations.md."""

from collections.abc import Callable
from pathlib import Path

import layout
from clients import Cli, rest
from common import Failure, wait_until
from processes import Processes

IMAGE_CACHE = "image-cache"


class Cluster:
    """Three members, two conductors and an image cache. `programs` is always the directory of one build."""

    def __init__(self, home: Path, processes: Processes, cli: Cli) -> None:
        self._home = home
        self._processes = processes
        self.cli = cli

    def start(self, programs: Path) -> None:
        layout.images_dir(self._home).mkdir()
        self.install_agent(programs)
        for member in layout.MEMBERS:
            self._start_member(member, programs)
        for member in layout.MEMBERS:
            self._wait_for_member(member)
        self._start_cache(programs)
        for name in layout.CONDUCTOR_PORTS:
            self._start_conductor(name, programs)

    def upgrade_member(self, member: int, programs: Path) -> None:
        if self.leader() == member:
            self.transfer_leader(next(other for other in layout.MEMBERS if other != member))
        self._processes.stop(f"member-{member}")
        self._start_member(member, programs)
        self._wait_for_member(member)

    def upgrade_conductor(self, name: str, programs: Path) -> None:
        self.cli.run("conductor", "drain", name, "--wait")
        self._stop_conductor(name)
        self._start_conductor(name, programs)
        self.cli.run("conductor", "resume", name)

    def upgrade_cache(self, programs: Path) -> None:
        self._processes.stop(IMAGE_CACHE)
        self._start_cache(programs)

    def install_agent(self, programs: Path) -> None:
        """Atomically selects the agent that machines boot from now on."""
        link = layout.agent_link(self._home)
        staging = link.with_suffix(".new")
        staging.symlink_to(programs / "bessemer-agent")
        staging.replace(link)

    def stop_conductors(self) -> None:
        for name in layout.CONDUCTOR_PORTS:
            self._stop_conductor(name)

    def stop_members_and_cache(self) -> None:
        self._processes.stop(IMAGE_CACHE)
        for member in layout.MEMBERS:
            self._processes.stop(f"member-{member}")

    def leader(self) -> int:
        """The id of the leader, or 0 during an election."""
        return int(self.cli.json("cluster", "status")["status"].get("leader_id", 0))

    def transfer_leader(self, member: int) -> None:
        self.cli.run("cluster", "transfer-leader", str(member))
        self._wait(f"member {member} to lead", lambda: self.leader() == member)

    def feature_level(self) -> int:
        """The current level, which only the events report."""
        types = "cluster.initialised,cluster.feature_level_raised"
        level, revision = 0, 0
        while True:
            page = rest("GET", f"/v1/events?after_revision={revision}&type={types}")
            for record in page["events"]:
                data = record["event"]["data"]
                level = data.get("to", data.get("feature_level", 0))
            if not page["more"]:
                return level
            revision = page["revision"]

    def _start_member(self, member: int, programs: Path) -> None:
        self._processes.start(f"member-{member}", programs / "bessemer-api", layout.member_config(self._home, member))

    def _start_conductor(self, name: str, programs: Path) -> None:
        self._processes.start(name, programs / "bessemer-conductor", layout.conductor_config(self._home, name))
        self._wait(f"{name} to come online", lambda: self._is_online(name))

    def _start_cache(self, programs: Path) -> None:
        self._processes.start(IMAGE_CACHE, programs / "bessemer-image-cache", layout.cache_config(self._home))
        self._wait("the image cache", lambda: self.cli.json("image", "list") is not None)

    def _wait_for_member(self, member: int) -> None:
        """Waits until the member responds, and the leader reports it as up and without lag."""

        def is_healthy() -> bool:
            peers = self.cli.json("cluster", "status", members=[member])["members"]
            return any(int(peer["id"]) == member and peer.get("up") and int(peer.get("lag", 1)) == 0 for peer in peers)

        self._wait(f"member {member} to catch up", is_healthy)

    def _stop_conductor(self, name: str) -> None:
        self._processes.stop(name)
        self._wait(f"{name} to go offline", lambda: not self._is_online(name))

    def _is_online(self, name: str) -> bool:
        return any(each["id"] == name and each.get("online") for each in self.cli.json("conductor", "list"))

    def _wait(self, what: str, condition: Callable[[], bool]) -> None:
        """Like `wait_until`, but tolerates failing requests, and fails at once if a service exits."""
        errors: list[Failure] = []

        def poll() -> bool:
            self._processes.check()
            try:
                return condition()
            except Failure as error:
                errors.append(error)
                return False

        try:
            wait_until(what, poll)
        except Failure as error:
            raise Failure(f"{error}\nlast failed request: {errors[-1]}" if errors else str(error)) from None
