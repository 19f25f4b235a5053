"""Enrols a simulated machine, as in `bessemer dev`, deploys an image to it, and prints its history.

    deploy.py m1 ./disk.raw

It finds the site and its credentials as the `bessemer` command does. On a site from
`bessemer init`, simulated machines need the table `[fake]` in conductor.toml.
"""

import argparse
import json
import os
import sys

from bessemer import Client, ConfigurationError, NodeFailed, OperationFailed, Refused, Unreachable
from bessemer.v1.node_pb2 import (
    CreateNodeRequest,
    DeploymentSpec,
    DeployNodeRequest,
    ImageSpec,
    NodeOrder,
    NodeSpec,
    NodeVerbRequest,
)


def main(context: str | None, api: str | None, name: str, image: str) -> None:
    with Client.from_environment(context, urls=api, actor="deploy-example") as client:
        spec = client.upload_if_needed(image) if os.path.isfile(image) else ImageSpec(source=image)
        # An agent finds its node by the MAC address of a port.
        ports = ["52:54:00:ff:00:01"]
        client.nodes.CreateNode(CreateNodeRequest(name=name, spec=NodeSpec(driver="fake"), port_addresses=ports))
        client.wait_for_state(client.nodes.ManageNode(NodeVerbRequest(node=name)), "manageable")
        client.wait_for_state(client.nodes.ProvideNode(NodeVerbRequest(node=name)), "available")
        deployment = DeploymentSpec(image=spec)
        order = NodeOrder(deploy=DeployNodeRequest(node=name, deployment=deployment), unallocated=True)
        operation = client.nodes.SubmitOrder(order).status.operation

        for event in client.watch(0, node=name):
            print(event.revision, event.type)
            data = json.loads(event.record)["event"].get("data", {})
            if event.type == "node.provision_state_changed" and data["to"] in ("active", "deploy failed"):
                break
        client.wait_for_operation(operation.id)


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("api", nargs="?", help="the site's URLs, separated by commas; they use no context")
    parser.add_argument("--context", help="a context of the `bessemer` command")
    parser.add_argument("name", help="the new node's name")
    parser.add_argument("image", help="a local file, or a URL such as file:///srv/disk.raw")
    try:
        main(**vars(parser.parse_intermixed_args()))
    except (ConfigurationError, NodeFailed, OperationFailed, Refused, Unreachable) as error:
        sys.exit(f"error: {error}")
