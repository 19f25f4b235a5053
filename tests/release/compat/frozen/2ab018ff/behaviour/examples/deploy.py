"""Enrols a simulated machine of `bessemer dev`, deploys an image to it, and prints its history.

Usage:   deploy.py API[,API...] NODE IMAGE
Example: deploy.py http://127.0.0.1:6385 m1 file:///srv/disk.raw
"""

import json
import sys

from bessemer import Client
from bessemer.v1.node_pb2 import (
    CreateNodeRequest,
    DeploymentSpec,
    DeployNodeRequest,
    ImageSpec,
    NodeOrder,
    NodeSpec,
    NodeVerbRequest,
)


def main(api: str, name: str, image: str) -> None:
    with Client(api.split(","), actor="deploy-example") as client:
        # An agent finds its node by the MAC address of a port.
        ports = ["52:54:00:ff:00:01"]
        client.nodes.CreateNode(CreateNodeRequest(name=name, spec=NodeSpec(driver="fake"), port_addresses=ports))
        client.wait_for_state(client.nodes.ManageNode(NodeVerbRequest(node=name)), "manageable")
        client.wait_for_state(client.nodes.ProvideNode(NodeVerbRequest(node=name)), "available")
        deployment = DeploymentSpec(image=ImageSpec(source=image))
        order = NodeOrder(deploy=DeployNodeRequest(node=name, deployment=deployment), unallocated=True)
        operation = client.nodes.SubmitOrder(order).status.operation

        for event in client.watch(0, node=name):
            print(event.revision, event.type)
            data = json.loads(event.record)["event"].get("data", {})
            if event.type == "node.provision_state_changed" and data["to"] in ("active", "deploy failed"):
                break
        client.wait_for_operation(operation.id)


if __name__ == "__main__":
    main(*sys.argv[1:])
