"""Stand-ins for a load balancer's controller and a volume provisioner.

They act only on the objects in the API server, and know nothing about the chart.
"""

import os
import signal
import threading
import traceback
from contextlib import suppress

from . import network
from .control_plane import ControlPlane, Json
from .isolation import WORK

VOLUMES = WORK / "volumes"


class Infrastructure:
    def __init__(self, api: ControlPlane) -> None:
        self._api = api
        # The node that receives the traffic for each address.
        self._routes: dict[str, str] = {}
        self._stopping = threading.Event()
        self._thread = threading.Thread(target=self._run, daemon=True)
        self._thread.start()

    def close(self) -> None:
        self._stopping.set()
        self._thread.join(30)

    def _run(self) -> None:
        try:
            while not self._stopping.wait(1):
                # An object may be deleted at any time.
                with suppress(FileNotFoundError):
                    self._sync()
        except Exception:
            traceback.print_exc()
            os.kill(os.getpid(), signal.SIGTERM)

    def _sync(self) -> None:
        for claim in self._api.call("GET", "persistentvolumeclaims")["items"]:
            if not (VOLUMES / claim["metadata"]["uid"]).exists():
                self._provision(claim)
        slices = self._api.call("GET", "/apis/discovery.k8s.io/v1/endpointslices")["items"]
        for service in self._api.call("GET", "services?fieldSelector=spec.type%3DLoadBalancer")["items"]:
            self._announce(service, slices)

    def _provision(self, claim: Json) -> None:
        """Creates a volume that every node can mount, and that looks like a new file system."""
        reference = {key: claim["metadata"][key] for key in ("namespace", "name", "uid")}
        (VOLUMES / reference["uid"] / "lost+found").mkdir(0o700, parents=True)
        any_node = {"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "Exists"}]}
        spec = {
            "claimRef": reference,
            "capacity": claim["spec"]["resources"]["requests"],
            "accessModes": claim["spec"]["accessModes"],
            # Unlike a host path, a local volume is subject to the pod's fsGroup.
            "local": {"path": str(VOLUMES / reference["uid"])},
            "nodeAffinity": {"required": {"nodeSelectorTerms": [any_node]}},
        }
        self._api.call("POST", "persistentvolumes", {"metadata": {"name": reference["uid"]}, "spec": spec})

    def _announce(self, service: Json, slices: list[Json]) -> None:
        """Routes the Service's address to a node with a ready pod. kube-proxy does the rest."""
        metadata, address = service["metadata"], service["spec"]["loadBalancerIP"]
        if not service["status"]["loadBalancer"]:
            status = {"status": {"loadBalancer": {"ingress": [{"ip": address}]}}}
            self._api.call("PATCH", f"namespaces/{metadata['namespace']}/services/{metadata['name']}/status", status)
        nodes = [
            endpoint["nodeName"]
            for it in slices
            if any(owner["uid"] == metadata["uid"] for owner in it["metadata"].get("ownerReferences", []))
            for endpoint in it["endpoints"] or []
            if endpoint["conditions"]["ready"]
        ]
        if nodes and self._routes.get(address) not in nodes:
            network.route(address, nodes[0])
            self._routes[address] = nodes[0]
