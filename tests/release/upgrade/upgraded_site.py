"""A site on loopback, the operator's actions in an upgrade, and the checks of its result."""

import asyncio
import json
import secrets
import signal
import time
from collections import defaultdict
from collections.abc import Sequence
from contextlib import AbstractContextManager
from pathlib import Path
from typing import Any

import nats

from tests.cluster.sdk import load
from tests.testbed import tools, web
from tests.testbed.checks import TIMEOUT, Failure, check, check_contains
from tests.testbed.cluster import CACHE, Cluster
from tests.testbed.redfish import Bmc, System

from ..compat.harness.history import stored_events

CONDUCTOR = "conductor"
STREAM = "BESSEMER_EVENTS"
# Between a client's steps.
PAUSE_SECONDS = 0.05
# A deploy step that runs for as long as the directory `gate` exists.
PLUGIN = """#!/bin/sh
if [ "$1" = describe ]; then
    echo '{"steps": [{"name": "linger"}]}'
elif touch "GATE/$$" 2>/dev/null; then
    while [ -d "GATE" ]; do sleep 0.1; done
fi
"""


class UpgradedSite:
    """A cluster and NATS, on their way from the cluster's programs to the `new` ones."""

    def __init__(self, cluster: Cluster, new: Path) -> None:
        self.cluster, self.old, self.new = cluster, cluster.programs, new
        self.services = [*self.cluster.members, CACHE, CONDUCTOR]
        self.gate = self.cluster.dir / "gate"
        self.writers = [load.Writer(f"writer-{number}") for number in range(3)]
        self._tips: list[str] = []
        # Simulated machines start the agent through this link, which stands in for the ramdisk.
        self._agent = self.cluster.dir / "bessemer-agent"

    def start_old(self) -> None:
        cluster = self.cluster
        tools.packages("nats-server:nats-server", "zstd:zstd")
        self._agent.symlink_to(self.old / "bessemer-agent")
        plugin = cluster.dir / "steps/linger"
        plugin.parent.mkdir()
        plugin.write_text(PLUGIN.replace("GATE", str(self.gate)))
        plugin.chmod(0o755)
        listen = "--addr", cluster.host, "--port", str(cluster.port("nats"))
        cluster.serve("nats", ["nats-server", *listen, "--jetstream", "--store_dir", cluster.dir])
        cluster.wait_until(lambda: web.is_listening(cluster.port("nats")), "NATS to listen")
        fake = {"machines_dir": cluster.dir / "machines", "agent_program": self._agent, "steps_dir": plugin.parent}
        conductor = {
            # A conductor that stops during a power-off can leave a simulated machine on without an
            # agent. The next conductor reboots it after this time.
            "agent": {"silence_seconds": 20},
            "fake": {key: str(path) for key, path in fake.items()},
            "nats": {"url": f"nats://{cluster.address('nats')}"},
        }
        cluster.start_all(conductor=conductor)
        cluster.wait_until(lambda: cluster.json("image", "list") is not None, "the members to reach the image cache")

    def install(self) -> None:
        """Like the package, replaces the command and the ramdisk, and restarts nothing."""
        self.cluster.programs = self.new
        staging = self._agent.with_suffix(".new")
        staging.symlink_to(self.new / "bessemer-agent")
        staging.replace(self._agent)

    def launch(self, programs: Path, *services: str) -> None:
        """Starts stopped services, and waits for none."""
        for service in services:
            self.cluster._launch(service, programs)

    def restart(self, programs: Path, *services: str) -> None:
        """Like `systemctl restart`: stops the services together, and starts each as soon as it has ended."""
        stopping = self._signal(signal.SIGTERM, services)
        deadline = time.monotonic() + TIMEOUT
        while stopping:
            check(time.monotonic() < deadline, f"{list(stopping)} did not stop")
            for service in [name for name, process in stopping.items() if process.poll() is not None]:
                status = stopping.pop(service).returncode
                check(status == 0, f"{service} exited with {status} after SIGTERM")
                self.launch(programs, service)
            time.sleep(0.005)

    def kill_together(self, *services: str) -> None:
        for process in self._signal(signal.SIGKILL, services).values():
            process.wait()

    def upgrade(self, services: Sequence[str]) -> Path:
        """Runs `cluster upgrade --manual`, and restarts `services` when it says so. Returns the backup."""
        cluster = self.cluster
        backup = cluster.dir / "before.backup"
        words: list[str | Path] = [self.new / "bessemer", "cluster", "upgrade", "--manual", "--backup", backup]
        command = cluster.spawn("upgrade", words, cluster.client_env)
        cluster.wait_until(lambda: "now restart all" in cluster.log("upgrade") or command.poll() is not None, "backup")
        check(command.poll() is None, f"`cluster upgrade` ended before the restart:\n{cluster.log('upgrade')}")
        self.restart(self.new, *services)
        cluster.wait_until(lambda: command.poll() is not None, "`cluster upgrade` to end")
        check(command.returncode == 0, f"`cluster upgrade` exited with {command.returncode}:\n{cluster.log('upgrade')}")
        # The command may end only once this holds.
        processes = cluster.json("cluster", "status")["versions"]["processes"]
        versions = [it.get("version") for it in processes]
        check(versions == [self.version()] * len(self.services), f"not everything is upgraded: {processes}")
        return backup

    def version(self) -> str:
        return self.cluster.cli("--version", programs=self.new).split()[-1]

    def under_load(self, *others: load.Worker, pause: float = PAUSE_SECONDS) -> AbstractContextManager[load.Load]:
        """Runs the writers, and these other clients."""
        return load.Load(self.cluster, [*self.writers, *others], pause).running()

    def others(self, *members: str) -> list[str]:
        return [it for it in self.cluster.members if it not in members]

    def await_service(self, *members: str) -> None:
        def serve() -> bool:
            waiting = {member: what for member in members if (what := load.waits_for(self.cluster, member))}
            check(not waiting, f"waiting: {waiting}")
            return True

        self.cluster.wait_until(serve, f"{', '.join(members)} to serve")

    def await_status(self, member: str, text: str) -> None:
        """Waits until `cluster status` at this member has the text."""

        def has_text() -> bool:
            check_contains(self.cluster.cli("cluster", "status", members=[member]), text, f"the status of {member}")
            return True

        self.cluster.wait_until(has_text, f"`{text}`")

    def stop_conductor(self) -> None:
        self.cluster.stop(CONDUCTOR)
        self.cluster.wait_until(lambda: not self.cluster.is_online(CONDUCTOR), "the conductor to go offline")

    def enroll_with_password(self, name: str) -> None:
        """The node can be managed only with its sealed password."""
        user, password = "operator", secrets.token_hex(8)
        bmc = Bmc(self.cluster, System(), login=(user, password))
        info = {"redfish_address": bmc.url, "redfish_username": user, "redfish_password": password}
        self.cluster.rest("POST", "/v1/nodes", {"name": name, "driver": "redfish", "driver_info": info})

    def tip(self, *options: str, members: Sequence[str] = ()) -> str:
        """Verifies the event chain, and returns its tip as HASH@REVISION."""
        chain = self.cluster.json("event", "verify", *options, members=members)
        return f"{chain['hash']}@{chain['first_revision'] + chain['events'] - 1}"

    def note_tip(self, members: Sequence[str] = ()) -> None:
        """Keeps the present tip for `verify`."""
        self._tips.append(self.tip(members=members))

    def writes_without_event(self) -> set[str]:
        """Returns the ids of the acknowledged commands whose events no stopped member has stored."""
        stored = {
            event["command_id"] for member in self.cluster.members for event in stored_events(self.cluster.dir / member)
        }
        return {it for writer in self.writers for it in writer.command_ids} - stored

    def verify(self, *members: str) -> None:
        """Checks that the members, by default all, have every acknowledged write and the same history."""
        cluster = self.cluster
        members = members or tuple(cluster.members)
        self.await_service(*members)
        cluster.wait_until(lambda: len({self.tip(members=[it]) for it in members}) == 1, "equal tips")
        expected = {node: keys for writer in self.writers for node, keys in writer.acknowledged.items()}
        check(expected and self._tips, "there is no write or no tip to verify")
        for member in members:
            nodes = cluster.json("node", "list", members=[member])
            stored = {it["metadata"]["id"]: it["spec"].get("properties", {}) for it in nodes}
            lost = [(node, key) for node, keys in expected.items() for key in keys if key not in stored.get(node, {})]
            check(not lost, f"{member} lacks {len(lost)} acknowledged writes, such as {lost[:3]}")
            for tip in self._tips:
                self.tip("--against", tip, members=[member])

    def history(self) -> list[Any]:
        """Returns each event's `hash` and `record`."""
        self.cluster.cli("event", "export", "events.jsonl")
        return list(map(json.loads, (self.cluster.dir / "events.jsonl").read_text().splitlines()))

    def verify_stream(self, *, after_crash: bool = False) -> None:
        """Waits until NATS has each subject's events, once and in order.

        After a crash it may also have lost events, each of which is followed by its replacement.
        """

        def is_complete() -> bool:
            published, recorded = defaultdict[str, list[str]](list), defaultdict[str, list[str]](list)
            for digest, record in asyncio.run(self._read_stream()):
                hashes = published[record["subject"]]
                if after_crash:
                    del hashes[record["sequence"] - 1 :]
                hashes.append(digest)
            for event in self.history():
                recorded[event["record"]["subject"]].append(event["hash"])
            different = [it for it in sorted({*published, *recorded}) if published[it] != recorded[it]]
            counts = [(it, len(published[it]), len(recorded[it])) for it in different]
            check(not different, f"subjects that differ, with their events on NATS and in the ledger: {counts[:5]}")
            return True

        self.cluster.wait_until(is_complete, "NATS to have the ledger's events")

    async def _read_stream(self) -> list[tuple[str, Any]]:
        events: list[tuple[str, Any]] = []
        try:
            async with await nats.connect(f"nats://{self.cluster.address('nats')}") as connection:
                stream = connection.jetstream()
                subscription = await stream.subscribe("bessemer.events.>", stream=STREAM, ordered_consumer=True)
                while True:
                    message: Any = await subscription.next_msg(10)
                    events.append((message.headers["Bessemer-Hash"], json.loads(message.data)))
                    if message.metadata.num_pending == 0:
                        return events
        except nats.errors.Error as error:
            raise Failure(f"cannot read the stream: {error!r}") from None

    def _signal(self, number: signal.Signals, services: Sequence[str]) -> dict[str, Any]:
        self.cluster.check_servers()
        processes = {service: self.cluster._servers.pop(service) for service in services}
        for process in processes.values():
            process.send_signal(number)
        return processes
