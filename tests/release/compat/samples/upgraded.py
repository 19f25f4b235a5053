"""Generates upgraded/: a site of three members that has run each release in turn, with work under each.

A node's name ends with the number of the release that enrolled it, from 1. Each release also works
on the nodes of the one before. `api-1` has a snapshot of the first release, `api-2` one of the last
but one, and `api-3` has none.
"""

import shlex
import time
from collections.abc import Mapping
from pathlib import Path

from ..harness import outputs, sealed
from ..harness.cluster import MEMBERS, FrozenCluster
from ..harness.history import Backup, stored_events
from ..harness.releases import write_json
from . import level_7, oracle
from .common import await_state, origin, stop_conductor
from .level_7 import BY_URL, HOLD_AFTER_WRITE, USER_DATA
from .stored_data import AVAILABLE, WRONG_IMAGE

# The nodes that each release enrolls, by the options that they get.
KINDS = {"kept rebuilt failed cleaned spare held": "", "leased re-leased returned": "--owner green --lessee red"}

# These record no serial number for a simulated disk. One that appeared later would be another disk's.
WITHOUT_SERIALS = ("0695960", "a985217")


class Sample(level_7.Sample):
    has_serials = True

    def insert_disk(self, node: str, bay: str, content: bytes = b"", serial: str = "") -> None:
        super().insert_disk(node, bay, content, serial)
        if not self.has_serials:
            (self.cluster.machine_of(node) / f"{bay}.img.udev").unlink()

    def work(self, number: int) -> None:
        def named(kinds: str) -> str:
            return " ".join(f"{kind}-{number}" for kind in kinds.split())

        for kinds, options in KINDS.items():
            self.nodes(named(kinds), *AVAILABLE, options=options, disks=("disk", "data"))
        self.verbs(named("kept rebuilt failed cleaned"), f"deploy {BY_URL} --meta-data user=of-anna")
        self.deploy_as("red", named("leased re-leased returned"))
        for node in named("kept rebuilt leased").split():
            self.insert_disk(node, "data", USER_DATA)
        self.verbs(named("rebuilt"), f"rebuild {BY_URL}")
        self.verbs(named("failed"), f"rebuild {shlex.join(WRONG_IMAGE)}", status=1)
        self.run(f"allocation create --name {named('web')} --resource-class gold --candidate-node {named('spare')}")

    def continue_work_of(self, number: int) -> None:
        self.verbs(f"held-{number}", "unhold")
        self.verbs("rebuilt-1", f"rebuild {BY_URL}")
        self.verbs(f"cleaned-{number}", "undeploy")
        self.run(f"rollout apply cleaned-{number} {BY_URL} --name after-{number} --wait")
        with self.cluster.caller("red"):
            self.verbs(f"returned-{number}", "undeploy")
        self.run(f"node set re-leased-{number} returned-{number} --lessee blue")

    def leave_deployment_held(self, number: int) -> None:
        """The machine's agent keeps running through the upgrade."""
        self.run(f"node deploy held-{number} {BY_URL} {HOLD_AFTER_WRITE}")
        await_state(self.cluster, f"held-{number}", "deploy hold")


def generate(programs: Mapping[str, Path], output: Path) -> None:
    """`programs` has the directory with the programs of each release, the oldest first."""
    target, tips = output / "upgraded", {}
    snapshots = {1: MEMBERS[0], len(programs) - 1: MEMBERS[1]}
    with FrozenCluster(next(iter(programs.values())), members=len(MEMBERS), is_sealed=True) as cluster, origin():
        sealed.create_keys(cluster)
        for project in sealed.PROJECTS:
            sealed.add_to_token_file(cluster, project, "--role=operator", "--project", project)
        sample = Sample(cluster)
        for number, (release, directory) in enumerate(programs.items(), 1):
            print(f"  running {release}", flush=True)
            cluster.use(directory)
            sample.has_serials = release not in WITHOUT_SERIALS
            cluster.start_members()
            cluster.start("image-cache")
            cluster.start("conductor")
            if number > 1:
                cluster.wait_until(lambda: _count_raises(cluster) == number - 1, "the next level")  # noqa: B023
                sample.continue_work_of(number - 1)
            sample.work(number)
            if number in snapshots:
                cluster.cli("cluster", "snapshot", members=[snapshots[number]])
            if number < len(programs):
                sample.leave_deployment_held(number)
            stop_conductor(cluster)
            cluster.stop("image-cache")
            tips[release] = outputs.chain_tip(cluster)
            _stop_members(cluster)
        _save(cluster, target, tips)


def _stop_members(cluster: FrozenCluster) -> None:
    """Stops the members once all have applied the same commands."""
    cluster.wait_until(lambda: len({cluster.cli("event", "verify", members=[it]) for it in MEMBERS}) == 1, "equal tips")
    cluster.stop(*MEMBERS)


def _count_raises(cluster: FrozenCluster) -> int:
    events = stored_events(cluster.dir / MEMBERS[0])
    return sum(it["event"]["type"] == "cluster.feature_level_raised" for it in events)


def _save(cluster: FrozenCluster, target: Path, tips: Mapping[str, str]) -> None:
    write_json(target / "facts.json", {"tips": tips, "time": time.time()})
    cluster.pack(target / "data.tar.zst", *level_7.KEYS, *MEMBERS, "cache", "machines")
    revisions = {member: stored_events(cluster.dir / member)[-1]["revision"] for member in MEMBERS}

    # The archive is complete, so the restart changes only a copy.
    cluster.start_members()
    write_json(target / "expected.json", sealed.views(cluster))
    entries = []
    for member, revision in revisions.items():
        cluster.cli("cluster", "backup", f"{member}.backup", members=[member])
        saved = oracle.save(Backup.read(cluster.dir / f"{member}.backup"), revision, target / "oracle", member)
        source = {"release": list(tips)[-1], "archive": "upgraded/data.tar.zst", "path": member}
        entries.append(source | {"opened_by": "start"} | saved)
    oracle.write_index(target / "oracle", entries)
