"""Writes manifests of the kinds Node and BareMetalHost."""

import base64
import json

from tests.testbed.redfish import Json

from .address import LOGIN
from .disks import user_data
from .records import Request
from .steps import Step
from .world import World


def origin(step: Step) -> tuple[str, str]:
    """Returns the kind and the namespace of the step's manifest."""
    return "BareMetalHost" if step["kind"] == "host" else "Node", step["namespace"] or "site"


def write(world: World, step: Step, request: Request) -> str:
    """Returns the name of a new file with the manifest and its Secrets."""
    documents = _host(world, step, request) if step["kind"] == "host" else [_node(world, step, request)]
    return world.cluster.write(f"manifest-{next(world.numbers)}.yaml", "\n---\n".join(map(json.dumps, documents)))


def _node(world: World, step: Step, request: Request) -> Json:
    node = world.node(step)
    document: Json = _head(step, "Node", node.name) | {"spec": {"driver": world.addresses[node.address].driver}}
    if request.source:
        document["deployment"] = {"image": {"source": request.source.url, "checksum": request.source.checksum}}
        if request.drive:
            document["deployment"]["config_drive"] = {"user_data": _base64(user_data(request.drive))}
    return document


def _host(world: World, step: Step, request: Request) -> list[Json]:
    node = world.node(step)
    spec: Json = {"bmc": {"address": world.addresses[node.address].metal3_url, "credentialsName": "bmc"}}
    secrets = [_secret(step, "bmc", LOGIN)]
    if request.source:
        spec["image"] = {"url": request.source.url, "checksum": request.source.checksum}
        if request.drive:
            spec["userData"] = {"name": "user-data"}
            secrets.append(_secret(step, "user-data", {"userData": user_data(request.drive)}))
    return [*secrets, _head(step, "BareMetalHost", node.name) | {"apiVersion": "metal3.io/v1alpha1", "spec": spec}]


def _secret(step: Step, name: str, values: dict[str, str]) -> Json:
    data = {key: _base64(value) for key, value in values.items()}
    return _head(step, "Secret", name) | {"apiVersion": "v1", "data": data}


def _head(step: Step, kind: str, name: str) -> Json:
    return {"kind": kind, "metadata": {"name": name, "namespace": origin(step)[1]}}


def _base64(text: str) -> str:
    return base64.b64encode(text.encode()).decode()
