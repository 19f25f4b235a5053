"""Clients with default retries that keep a cluster busy, for tests/release/upgrade."""

import itertools
import threading
import time
import uuid
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from typing import Protocol

from bessemer import Client, ClientClosed, Refused, Unreachable
from bessemer.v1 import node_pb2 as pb
from bessemer.v1.cluster_pb2 import GetStatusRequest
from tests.testbed.checks import TIMEOUT, Failure, check
from tests.testbed.cluster import Cluster

from .fleet import available_node, credentials, new_image

WRITES_PER_NODE = 25


def connect(cluster: Cluster, first: int = 0) -> Client:
    urls = cluster.member_urls()
    return Client(urls[first:] + urls[:first], credentials=credentials(cluster))


class Worker(Protocol):
    completed: int

    def step(self, client: Client) -> None: ...


class Writer:
    """Creates nodes and adds keys to their properties. No key is written twice, so no write hides a lost one."""

    def __init__(self, name: str) -> None:
        self.completed = 0
        # By node: the acknowledged properties.
        self.acknowledged: dict[str, dict[str, str]] = {}
        self.command_ids: list[str] = []
        self.times: list[float] = []
        self._name, self._node = name, ""

    def step(self, client: Client) -> None:
        command_id = str(uuid.uuid4())
        key = f"write-{command_id}"
        spec = pb.NodeSpec(driver="fake", properties={key: self._name})
        if self.completed % WRITES_PER_NODE:
            mask = {"paths": [f"spec.properties.{key}"]}
            client.nodes.UpdateNode(
                pb.UpdateNodeRequest(command_id=command_id, node=self._node, spec=spec, update_mask=mask)
            )
        else:
            self._node = client.nodes.CreateNode(pb.CreateNodeRequest(command_id=command_id, spec=spec)).metadata.id
        self.acknowledged.setdefault(self._node, {})[key] = self._name
        self.command_ids.append(command_id)
        self.times.append(time.monotonic())


class Deployer:
    """Deploys and undeploys one machine. The images alternate, so an old one on the disk fails the comparison."""

    def __init__(self, cluster: Cluster, plugin_step: str = "") -> None:
        self.completed = 0
        with connect(cluster) as client:
            self.node: str = available_node(client).metadata.id
            images = [(path, client.upload_if_needed(path)) for path in (new_image(cluster), new_image(cluster))]
        self._images = itertools.cycle(images)
        self._disk = cluster.machine(self.node) / "disk.img"
        self._steps = [pb.RequestedStep(interface="deploy", step=plugin_step, priority=70)] if plugin_step else []

    def step(self, client: Client) -> None:
        if client.nodes.GetNode(pb.GetNodeRequest(node=self.node)).status.provision_state != "available":
            _carry_out(client, pb.NodeOrder(undeploy=pb.NodeVerbRequest(node=self.node)))
        path, image = next(self._images)
        deployment = pb.DeploymentSpec(image=image, deploy_steps=self._steps)
        _carry_out(client, pb.NodeOrder(deploy=pb.DeployNodeRequest(node=self.node, deployment=deployment)))
        content = path.read_bytes()
        with self._disk.open("rb") as disk:
            check(disk.read(len(content)) == content, f"the disk of {self.node} differs from {path}")


class Load:
    """Repeats each worker's step in a thread, with a client of its own, until the first error."""

    def __init__(self, cluster: Cluster, workers: Sequence[Worker], pause_seconds: float) -> None:
        self._cluster, self._workers, self._pause_seconds = cluster, workers, pause_seconds
        self._clients = [connect(cluster, number % len(cluster.members)) for number in range(len(workers))]
        self._is_over = threading.Event()
        self._errors: list[str] = []

    @contextmanager
    def running(self) -> Iterator["Load"]:
        """At the end, waits for the steps in progress, and fails if any step has failed."""
        threads = [threading.Thread(target=self._run, args=it) for it in zip(self._workers, self._clients, strict=True)]
        for thread in threads:
            thread.start()
        try:
            yield self
            self._is_over.set()
            self._cluster.wait_until(lambda: not any(it.is_alive() for it in threads), "the clients' last steps")
        finally:
            self.abandon()
            for thread in threads:
                thread.join()
        self._check()

    def abandon(self) -> None:
        """Ends the steps in progress, without their results."""
        self._is_over.set()
        for client in self._clients:
            client.close()

    def await_progress(self, workers: Sequence[Worker] = (), steps: int = 2) -> None:
        """The first step to end may have started earlier, so two show that the site works now."""
        goals = [(it, it.completed + steps) for it in workers or self._workers]
        self._cluster.wait_until(lambda: self._errors or all(it.completed >= goal for it, goal in goals), "progress")
        self._check()

    def _check(self) -> None:
        check(not self._errors, f"clients have failed: {self._errors}")

    def _run(self, worker: Worker, client: Client) -> None:
        try:
            while not self._is_over.wait(self._pause_seconds):
                worker.step(client)
                worker.completed += 1
        except ClientClosed:
            return
        except Exception as error:
            self._errors.append(repr(error))


def waits_for(cluster: Cluster, member: str) -> str:
    """Returns what the member says that it waits for, which is nothing once it serves."""
    try:
        with Client([cluster.url(member)], credentials=credentials(cluster), limit_seconds=0) as client:
            status = client.cluster.GetStatus(GetStatusRequest())
    except Unreachable:
        return "its start"
    return status.waits_for or ("" if status.leader_id else "a leader")


def create(cluster: Cluster, name: str, command_id: str = "") -> str:
    """Returns the new node's id."""
    request = pb.CreateNodeRequest(command_id=command_id, name=name, spec=pb.NodeSpec(driver="fake"))
    with connect(cluster) as client:
        return client.nodes.CreateNode(request).metadata.id


def rename(cluster: Cluster, node: str, name: str, command_id: str = "") -> None:
    request = pb.UpdateNodeRequest(command_id=command_id, node=node, name=name, update_mask={"paths": ["name"]})
    with connect(cluster) as client:
        client.nodes.UpdateNode(request)


def provide_in_vain(cluster: Cluster, node: str, command_id: str) -> None:
    with connect(cluster) as client:
        try:
            client.nodes.SubmitOrder(pb.NodeOrder(command_id=command_id, provide=pb.NodeVerbRequest(node=node)))
        except Refused:
            return
    raise Failure(f"the order to provide {node} was accepted")


def add_active_nodes(cluster: Cluster, count: int) -> None:
    """Enrolls, verifies, provides and deploys nodes without machines."""
    spec = pb.NodeSpec(driver="fake", automated_clean=False)
    deployment = pb.DeploymentSpec(deploy_interface="noop")

    def add(number: int) -> None:
        node = client.nodes.CreateNode(pb.CreateNodeRequest(name=f"node-{number}", spec=spec)).metadata.id
        client.wait_for_state(client.nodes.ManageNode(pb.NodeVerbRequest(node=node)), "manageable", TIMEOUT)
        _carry_out(client, pb.NodeOrder(provide=pb.NodeVerbRequest(node=node)))
        _carry_out(client, pb.NodeOrder(deploy=pb.DeployNodeRequest(node=node, deployment=deployment)))

    with ThreadPoolExecutor(32) as pool, connect(cluster) as client:
        list(pool.map(add, range(count)))


def _carry_out(client: Client, order: pb.NodeOrder) -> None:
    order.command_id = str(uuid.uuid4())
    client.nodes.SubmitOrder(order)
    client.wait_for_operation(order.command_id)
