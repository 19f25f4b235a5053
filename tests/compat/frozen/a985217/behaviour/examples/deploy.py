"""Enrols a simulated machine of `bessemer dev`, deploys an image to it, and tells what happens to it.

    deploy.py API[,API...] NODE IMAGE        deploy.py http://127.0.0.1:6385 m1 file:///srv/disk.raw
"""

import json
import sys

from bessemer import Client
from bessemer.v1.node_pb2 import (
    CreateNodeRequest, DeploymentSpec, DeployNodeRequest, ImageSpec, NodeSpec, NodeVerbRequest)


def main():
    api, name, image = sys.argv[1:]
    client = Client(api.split(","))

    # An agent finds its node by the address of a port.
    port = "52:54:00:ff:00:01"
    spec = NodeSpec(driver="fake")
    client.nodes.CreateNode(CreateNodeRequest(name=name, spec=spec, port_addresses=[port]))
    client.nodes.ManageNode(NodeVerbRequest(node=name))
    client.wait_for_state(name, "manageable")
    client.nodes.ProvideNode(NodeVerbRequest(node=name))
    client.wait_for_state(name, "available")
    deployment = DeploymentSpec(image=ImageSpec(source=image))
    client.nodes.DeployNode(DeployNodeRequest(node=name, deployment=deployment))

    for event in client.watch(0, node=name):
        print(event.revision, event.type)
        data = json.loads(event.record)["event"].get("data", {})
        if event.type == "node.provision_state_changed" and data["to"] in ("active", "deploy failed"):
            break
    client.wait_for_state(name, "active")


if __name__ == "__main__":
    main()
