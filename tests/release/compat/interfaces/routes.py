"""Probes the HTTP routes of running services.

A request for a missing object and a request for a missing route both get 404. A request with a method that no route
accepts tells them apart: it gets 405 if and only if the path matches a route.
"""

import re
import tomllib
from collections.abc import Callable, Iterator
from pathlib import Path

from ..harness import cluster, web
from ..harness.releases import INPUTS

METHODS = ("GET", "POST", "PUT", "PATCH", "DELETE")
UNROUTED_METHOD = "PROPFIND"

PORTS = {
    "api": cluster.REST,
    "api-metrics": cluster.API_METRICS,
    "conductor": cluster.BOOT,
    "conductor-metrics": cluster.CONDUCTOR_METRICS,
    "image-cache": cluster.IMAGES,
    "image-cache-metrics": cluster.CACHE_METRICS,
}

# For each listener: the directory of its sources, and the pattern of a route's path in them.
DECLARATIONS = {
    "api": ("services/api/src/rest", r'\b[A-Z]+ "(/[^"]*)" \w+ =>'),
    "conductor": ("services/conductor/src", r'\.route\(\s*"(/[^"]*)"'),
    "image-cache": ("services/image-cache/src/serve", r'\.route\(\s*"(/[^"]*)"'),
}

# Replaces each path parameter. No object has this id.
ABSENT = "00000000-0000-4000-8000-000000000000"

# Sends a request, given its listener, method and path, and returns the status.
Send = Callable[[str, str, str], int]

# Maps "LISTENER METHOD PATH" to whether the probe succeeds. A lost /v1/nodes/detail still matches /v1/nodes/{node},
# so only the lost success reveals it.
Listing = dict[str, bool]


def start_services(running: cluster.FrozenCluster) -> None:
    for service in ("api", "image-cache", "conductor"):
        running.start(service)


def send_http(listener: str, method: str, path: str) -> int:
    body: object = {} if method in ("POST", "PUT", "PATCH") else None
    return web.request(PORTS[listener], method, re.sub(r"\{\w+\}", ABSENT, path), body).status


def listed_paths() -> dict[str, list[str]]:
    return tomllib.loads((INPUTS / "routes.toml").read_text())


def unlisted_paths(source: Path, listed: dict[str, list[str]]) -> list[str]:
    """Lists the paths that the source tree declares as literals, and that `listed` lacks."""
    unlisted = []
    for listener, (directory, pattern) in DECLARATIONS.items():
        texts = (file.read_text(encoding="utf-8") for file in (source / directory).rglob("*.rs"))
        declared = {path for text in texts for path in re.findall(pattern, text)}
        if not declared:
            raise RuntimeError(f"found no routes in {directory}; update DECLARATIONS")
        # A nested router declares only the end of its paths.
        missing = [path for path in declared if not any(known.endswith(path) for known in listed[listener])]
        unlisted += [f"{listener} {path}" for path in sorted(missing)]
    return unlisted


def describe(send: Send = send_http) -> Listing:
    """Finds the methods of each path in inputs/routes.toml."""
    listing = {}
    for listener, paths in listed_paths().items():
        for path in paths:
            if send(listener, UNROUTED_METHOD, path) != 405:
                raise RuntimeError(f"{listener} has no route {path}")
            for method in METHODS:
                if (status := send(listener, method, path)) != 405:
                    listing[f"{listener} {method} {path}"] = status < 300
    return listing


def regressions(frozen: Listing, send: Send = send_http) -> list[str]:
    return list(_regressions(frozen, send))


def _regressions(frozen: Listing, send: Send) -> Iterator[str]:
    for route, succeeded in frozen.items():
        listener, method, path = route.split()
        if send(listener, UNROUTED_METHOD, path) != 405:
            yield f"{route}: the path is missing"
        elif (status := send(listener, method, path)) == 405:
            yield f"{route}: the method is missing"
        elif succeeded and status >= 300:
            yield f"{route}: succeeded, and now returns {status}"
