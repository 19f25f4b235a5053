"""Generates killed/: three members, a conductor, a cache and their machines, killed under load.

The logs end with acknowledged writes whose events are in no member's files, and with refused orders.
The run is repeated until that is so. Every release can run it.
"""

import itertools
import json
import shutil
import threading
import time
import uuid
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from http.client import HTTPConnection, HTTPException
from pathlib import Path
from queue import SimpleQueue
from typing import Any

from tests.testbed import web

from ..harness import outputs, raft_log
from ..harness.cluster import MEMBERS, FrozenCluster
from ..harness.compare import regressions
from ..harness.history import revision_of, stored_events
from ..harness.releases import write_json
from .common import IMAGE_SHA256, IMAGE_URL, await_state, origin
from .stored_data import AVAILABLE, Inventory

ATTEMPTS = 40
WRITERS = 9
UPDATES_PER_NODE = 16
# The pause between a writer's requests, until the last moments. It keeps the sample small.
PAUSE_SECONDS = 0.2
BURST_SECONDS = 0.5
# Longer than a member delays its events, so that the requests after it start a new delay.
LULL_SECONDS = 0.2

# In the order of their deployments. The first two end before the kill.
MACHINES = tuple(f"machine-{number}" for number in range(1, 8))
RUNNING_MIN = 3
WITHOUT_EVENT_MIN = 3
# By node: an order that its state does not allow.
REFUSED = {"unmanaged": "provide", "machine-1": "active"}


class Unsuitable(Exception):
    """A run did not leave what the sample is for."""


class Load:
    """Concurrent clients, each with a persistent connection to one member's REST API."""

    def __init__(self, cluster: FrozenCluster) -> None:
        self.cluster = cluster
        self.is_hurried, self.may_send, self.is_over = threading.Event(), threading.Event(), threading.Event()
        self.may_send.set()
        self.successes: SimpleQueue[str] = SimpleQueue()
        # By id: the name and `extra` of a node, as far as they were acknowledged.
        self.nodes: dict[str, dict[str, Any]] = {}
        self.tips: list[str] = []

    def connect(self, number: int) -> HTTPConnection:
        return HTTPConnection(self.cluster.address(f"{MEMBERS[number % len(MEMBERS)]}/http"), timeout=60)

    def send(self, connection: HTTPConnection, method: str, path: str, body: object) -> int:
        """Returns the status, which is 503 for a request without a response."""
        self.is_hurried.wait(PAUSE_SECONDS)
        self.may_send.wait()
        try:
            connection.request(method, path, json.dumps(body), web.HEADERS)
            response = connection.getresponse()
            response.read()
        except (OSError, HTTPException):
            connection.close()
            return 503
        if response.status < 300:
            self.successes.put(method)
        return response.status

    def write(self, writer: int) -> None:
        """Each update adds a key, so no write hides the loss of another."""
        with closing(self.connect(writer)) as connection:
            for number in itertools.takewhile(lambda _: not self.is_over.is_set(), itertools.count()):
                node, name = str(uuid.uuid4()), f"written-{writer}-{number}"
                body = {"uuid": node, "name": name, "driver": "fake-hardware", "extra": {"created": name}}
                if self.send(connection, "POST", "/v1/nodes", body) != 201:
                    continue
                extra = {"created": name}
                self.nodes[node] = {"name": name, "extra": extra}
                # Unequal numbers keep the writers from creating nodes at the same time.
                for update in range(UPDATES_PER_NODE - writer):
                    key, value = f"update-{update}", f"{name}/{update}"
                    patch = [{"op": "add", "path": f"/extra/{key}", "value": value}]
                    if self.send(connection, "PATCH", f"/v1/nodes/{node}", patch) != 200:
                        break
                    extra[key] = value

    def order_in_vain(self, client: int) -> None:
        with closing(self.connect(client)) as connection:
            for node, target in itertools.cycle(REFUSED.items()):
                if self.is_over.is_set():
                    return
                status = self.send(connection, "PUT", f"/v1/nodes/{node}/states/provision", {"target": target})
                if status < 300:
                    raise RuntimeError(f"the order `{target}` for {node} was accepted")

    def deploy(self, *machines: str) -> None:
        for machine in machines:
            self.cluster.rest("PUT", f"/v1/nodes/{machine}/states/provision", {"target": "active"})

    def order_last(self) -> None:
        with closing(self.connect(0)) as connection:
            self.send(connection, "PUT", f"/v1/nodes/{MACHINES[-1]}/states/provision", {"target": "active"})

    def kill_in_volley(self, pool: ThreadPoolExecutor) -> None:
        """Has all clients send at once, and kills the cluster as soon as enough have succeeded."""
        self.may_send.clear()
        pool.submit(self.order_last)
        time.sleep(LULL_SECONDS)
        self.successes = SimpleQueue()
        self.may_send.set()
        methods: list[str] = []
        while "PUT" not in methods or len(methods) <= WITHOUT_EVENT_MIN:
            methods.append(self.successes.get(timeout=60))
        self.cluster.kill_all()

    def read_tip(self) -> None:
        self.tips.append(outputs.chain_tip(self.cluster))

    def run(self) -> None:
        """Kills the cluster at the end. Two members take a snapshot on the way, at different times."""
        cluster = self.cluster
        with ThreadPoolExecutor(WRITERS + len(MEMBERS) + 1) as pool:
            try:
                running = [pool.submit(self.write, writer) for writer in range(WRITERS)]
                for member, machine in zip(MEMBERS[:2], MACHINES, strict=False):
                    self.deploy(machine)
                    self.read_tip()
                    cluster.cli("cluster", "snapshot", members=[member])
                    await_state(cluster, machine, "active")
                running += [pool.submit(self.order_in_vain, client) for client in range(len(MEMBERS))]
                self.deploy(*MACHINES[2:4])
                self.read_tip()
                self.deploy(*MACHINES[4:-1])
                self.is_hurried.set()
                time.sleep(BURST_SECONDS)
                self.kill_in_volley(pool)
            finally:
                self.is_over.set()
                self.may_send.set()
        for client in running:
            client.result()


def generate(plain: FrozenCluster, output: Path) -> None:
    with origin():
        for _ in range(ATTEMPTS):
            with FrozenCluster(plain.programs, members=len(MEMBERS)) as cluster:
                try:
                    return _attempt(cluster, output / "killed")
                except Unsuitable as reason:
                    print(f"  repeating the run: {reason}", flush=True)
    raise RuntimeError(f"none of {ATTEMPTS} runs was suitable")


def _attempt(cluster: FrozenCluster, target: Path) -> None:
    _prepare(cluster)
    refusing = [cluster.rest("GET", f"/v1/nodes/{node}")["uuid"] for node in REFUSED]
    load = Load(cluster)
    load.run()
    killed_at = time.time()

    histories = {member: stored_events(cluster.dir / member) for member in MEMBERS}
    events = max(histories.values(), key=len)
    text = json.dumps(events)
    values = [value for node in load.nodes.values() for value in node["extra"].values()]
    without_event = [value for value in values if json.dumps(value) not in text]
    tail = max((_tail(cluster.dir / member, events) for member in MEMBERS), key=len)
    refused = [it for it in tail if any(node in json.dumps(it) for node in refusing)]
    if len(without_event) < WITHOUT_EVENT_MIN or not refused:
        raise Unsuitable(f"{len(without_event)} writes and {len(refused)} refused orders follow the last event")
    if revision_of(load.tips[-1]) > events[-1]["revision"]:
        raise Unsuitable("the last tip is not stored")
    archive = cluster.dir / "data.tar.zst"
    cluster.pack(archive, *MEMBERS, "cache", "machines")

    # The archive is complete, so the restart changes only a copy.
    cluster.start_members()
    nodes = cluster.json("node", "list")
    cluster.kill_all()
    if problems := regressions(load.nodes, written(nodes)):
        raise RuntimeError(f"the release itself has lost writes: {problems}")
    running = [it["metadata"]["name"] for it in nodes if it["status"].get("target_provision_state")]
    if len(running) < RUNNING_MIN:
        raise Unsuitable(f"only {len(running)} deployments were running")

    facts = {
        "time": killed_at,
        "acknowledged": load.nodes,
        "without_event": without_event,
        "deployed": MACHINES,
        "running": running,
        "refused": REFUSED,
        "tips": load.tips,
        "stored_revisions": {member: history[-1]["revision"] for member, history in histories.items()},
    }
    write_json(target / "facts.json", facts)
    write_json(target / "node-list.json", nodes)
    shutil.copy(archive, target)


def _tail(data_dir: Path, events: list[Any]) -> list[Any]:
    """Returns the uncompressed commands that follow the last one with a stored event."""
    stored = {event["command_id"] for event in events}
    newest_first = reversed(list(raft_log.commands(data_dir)))
    return list(itertools.takewhile(lambda command: command["id"] not in stored, newest_first))


def written(nodes: list[Any]) -> dict[str, Any]:
    """Puts a list of nodes into the form of `acknowledged`."""
    return {it["metadata"]["id"]: {"name": it["metadata"]["name"], "extra": it["spec"].get("extra")} for it in nodes}


def _prepare(cluster: FrozenCluster) -> None:
    cluster.start_members()
    cluster.start("image-cache")
    cluster.start("conductor")
    inventory = Inventory(cluster)
    inventory.node("unmanaged")
    image = {"image_source": IMAGE_URL, "image_checksum": IMAGE_SHA256}
    for machine in MACHINES:
        inventory.node(machine, options="--automated-clean false")
        cluster.rest("PATCH", f"/v1/nodes/{machine}", [{"op": "add", "path": "/instance_info", "value": image}])
    for verb in AVAILABLE:
        cluster.cli("node", verb, *MACHINES, "--wait")
