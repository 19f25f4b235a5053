"""Keeps COUNT machines of a resource class deployed, and replaces those whose deployment fails.

    controller.py web gold 3 debian.qcow2

It finds the site and its credentials as the `bessemer` command does.

All state is in the cluster. Each machine holds one of the allocations POOL-0, POOL-1, ..., whose
names are unique, so neither a restart nor a second controller can deploy more than COUNT.
Each change of a node carries the version that it was decided on, so a stale cache is harmless.
The client gives each request a command id, so a retry after a leader failure has no second effect.
"""

import argparse
import logging
import re
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass

from bessemer import Client, ConfigurationError, NodeCache, Refused, Unreachable
from bessemer.v1 import allocation_pb2 as allocations
from bessemer.v1 import node_pb2 as nodes

RESYNC_SECONDS = 5
# Stops a bad image from putting the whole fleet into maintenance.
QUARANTINED_MAX = 3


@contextmanager
def retried_later() -> Iterator[None]:
    """Logs an error, such as VERSION_CONFLICT. The next pass decides again from newer state."""
    try:
        yield
    except (Refused, Unreachable) as error:
        logging.warning("%s", error)


@dataclass
class Pool:
    client: Client
    cache: NodeCache
    name: str
    resource_class: str
    count: int
    deployment: nodes.DeploymentSpec

    def reconcile(self) -> None:
        wanted = {f"{self.name}-{slot}" for slot in range(self.count)}
        request = allocations.ListAllocationsRequest(resource_class=self.resource_class)
        held = {it.metadata.name: it for it in self.client.allocations.iter_allocations(request)}
        for name, allocation in held.items():
            if re.fullmatch(rf"{re.escape(self.name)}-\d+", name):
                with retried_later():
                    self.reconcile_slot(allocation, is_wanted=name in wanted)

        statuses = [node.status for node in self.cache.nodes()]
        if sum(it.maintenance_reason == f"failed in {self.name}" for it in statuses) >= QUARANTINED_MAX:
            logging.error("too many failed machines: repair them and end their maintenance")
            return
        free = sum(it.provision_state == "available" and not (it.allocation_id or it.maintenance) for it in statuses)
        spec = allocations.AllocationSpec(resource_class=self.resource_class)
        for name in sorted(wanted - held.keys())[:free]:
            self.client.allocations.CreateAllocation(allocations.CreateAllocationRequest(name=name, spec=spec))

    def reconcile_slot(self, allocation: allocations.Allocation, is_wanted: bool) -> None:
        release = allocations.DeleteAllocationRequest(allocation=allocation.metadata.id)
        if allocation.status.state == "error":
            self.client.allocations.DeleteAllocation(release)
            return
        node = self.cache.get(allocation.status.node_id)
        if node is None or node.status.allocation_id != allocation.metadata.id:
            return  # The cache is behind. Its next update starts another pass.
        api, uuid, version = self.client.nodes, node.metadata.id, node.version
        match node.status.provision_state:
            case "available" if is_wanted and not node.status.maintenance:
                deploy = nodes.DeployNodeRequest(node=uuid, version=version, deployment=self.deployment)
                api.SubmitOrder(nodes.NodeOrder(deploy=deploy, allocation=allocation.metadata.id))
                logging.info("deploying %s as %s", uuid, allocation.metadata.name)
            case "deploy failed" if not node.status.maintenance:
                request = nodes.SetNodeMaintenanceRequest(node=uuid, version=version, maintenance=True)
                request.reason = f"failed in {self.name}"
                api.SetNodeMaintenance(request)
                logging.warning("replacing %s: %s", uuid, node.status.last_error)
            case "available" | "deploy failed" | "manageable" | "clean failed":
                # A release has no version to check, so it must not rely on the cache.
                if api.GetNode(nodes.GetNodeRequest(node=uuid)).version == version:
                    self.client.allocations.DeleteAllocation(release)
            case "active" if not is_wanted:
                # This also deletes the allocation.
                api.UndeployNode(nodes.NodeVerbRequest(node=uuid, version=version))


def main(context: str | None, api: str | None, name: str, resource_class: str, count: int, image_file: str) -> None:
    logging.basicConfig(level=logging.INFO)
    with Client.from_environment(context, urls=api, actor=f"pool-{name}") as client:
        deployment = nodes.DeploymentSpec(image=client.upload_if_needed(image_file))
        with client.node_cache(nodes.NodeFilter(resource_class=resource_class)) as cache:
            pool = Pool(client, cache, name, resource_class, count, deployment)
            while True:
                with retried_later():
                    pool.reconcile()
                cache.wait_for_change(RESYNC_SECONDS)


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("api", nargs="?", help="the site's URLs, separated by commas; they use no context")
    parser.add_argument("--context", help="a context of the `bessemer` command")
    parser.add_argument("name", metavar="POOL")
    parser.add_argument("resource_class", metavar="RESOURCE_CLASS")
    parser.add_argument("count", metavar="COUNT", type=int)
    parser.add_argument("image_file", metavar="IMAGE_FILE")
    try:
        main(**vars(parser.parse_intermixed_args()))
    except (ConfigurationError, Refused, Unreachable) as error:
        sys.exit(f"error: {error}")
