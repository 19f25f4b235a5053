"""Uses the errors and streams of the Python SDK, and prints the results as JSON.

Usage: sdk_calls.py FUNCTION API. The cluster must have the node m1.
"""

import json
import sys
from collections.abc import Iterator

import grpc

from bessemer import Client, Refused, Unreachable
from bessemer.v1.event_pb2 import WatchRequest, WatchResponse
from bessemer.v1.image_pb2 import PrepareImageRequest
from bessemer.v1.node_pb2 import GetNodeRequest, ImageSpec

API = sys.argv[2]
CLOSED_PORT = "http://127.0.0.1:1"
REFUSED_IMAGE = PrepareImageRequest(image=ImageSpec(source="file:///outside/the/roots.raw"))
ALL_EVENTS = WatchRequest(after_revision=0)


def first_revision(responses: Iterator[WatchResponse]) -> object:
    while not (events := next(responses).events):
        pass
    return events[0].revision


def unary_errors() -> dict[str, object]:
    results: dict[str, object] = {}
    try:
        Client([API]).nodes.GetNode(GetNodeRequest(node="absent"))
    except Refused as error:
        results["refused"] = [error.code.name, error.code == grpc.StatusCode.NOT_FOUND, error.reason]
    try:
        Client([CLOSED_PORT], limit_seconds=1).nodes.GetNode(GetNodeRequest(node="m1"))
    except Unreachable:
        results["unreachable"] = True
    return results


def grpc_errors() -> dict[str, object]:
    results: dict[str, object] = {}
    try:
        list(Client([API]).images.PrepareImage(REFUSED_IMAGE))
    except grpc.RpcError as error:
        trailers = [entry.key for entry in error.trailing_metadata()]
        results["refused"] = [error.code().name, bool(error.details()), "grpc-status-details-bin" in trailers]
    try:
        list(Client([CLOSED_PORT], limit_seconds=1).events.Watch(ALL_EVENTS))
    except grpc.RpcError as error:
        results["unreachable"] = [error.code().name, error.code() == grpc.StatusCode.UNAVAILABLE]
    return results


def grpc_call() -> dict[str, object]:
    client = Client([API])
    endless = client.events.Watch(ALL_EVENTS)
    results: dict[str, object] = {"first revision": first_revision(endless)}
    results["open"] = [endless.is_active(), endless.done(), endless.initial_metadata() is not None]
    results["cancel"] = endless.cancel()
    results["cancelled"] = [endless.is_active(), endless.cancelled(), endless.code().name]

    source = client.nodes.GetNode(GetNodeRequest(node="m1")).status.deployment.spec.image.source
    finite = client.images.PrepareImage(PrepareImageRequest(image=ImageSpec(source=source)))
    results["has responses"] = bool(list(finite))
    results["ended"] = [finite.is_active(), finite.done(), finite.code().name, finite.details()]
    return results


def sdk_errors() -> dict[str, object]:
    results: dict[str, object] = {}
    try:
        list(Client([API]).images.PrepareImage(REFUSED_IMAGE))
    except Refused as error:
        results["refused"] = [error.code.name, error.code == grpc.StatusCode[error.code.name], error.reason]
    try:
        list(Client([CLOSED_PORT], limit_seconds=1).events.Watch(ALL_EVENTS))
    except Unreachable:
        results["unreachable"] = True
    return results


def sdk_stream() -> dict[str, object]:
    with Client([CLOSED_PORT, API]) as client:
        with client.events.Watch(ALL_EVENTS) as stream:
            first = first_revision(stream)
        return {"first revision": first, "after closing": len(list(stream))}


print(json.dumps(globals()[sys.argv[1]]()))
