"""etcd, kube-apiserver with RBAC and Pod Security, the controllers, the scheduler, and CoreDNS."""

import json
import os
import secrets
import ssl
from typing import Any

from tests.testbed import web
from tests.testbed.checks import check
from tests.testbed.processes import Processes, run

from .network import SERVERS, SERVICE_RANGE

Json = dict[str, Any]
PORT = 6443
URL = f"https://{SERVERS}:{PORT}"
# As in a cluster that kubeadm has set up.
DNS_CACHE_SECONDS = 30
COREFILE = f""".:53 {{
    bind {SERVERS}
    errors
    kubernetes cluster.local {{
        kubeconfig kubeconfig test
        ttl {DNS_CACHE_SECONDS}
    }}
    cache {DNS_CACHE_SECONDS}
}}
"""


class ControlPlane:
    def __init__(self, processes: Processes) -> None:
        self._token = secrets.token_hex()
        processes.write("tokens", f"{self._token},admin,1,system:masters\n")
        processes.write("account.key", run("openssl", "genrsa"))
        ca_file = str(processes.dir / "pki/apiserver.crt")
        config = {
            "clusters": [{"name": "test", "cluster": {"server": URL, "certificate-authority": ca_file}}],
            "users": [{"name": "test", "user": {"token": self._token}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
            "current-context": "test",
        }
        os.environ["KUBECONFIG"] = str(processes.dir / processes.write("kubeconfig", json.dumps(config)))

        processes.serve("etcd", ["etcd"])
        # The request timeout lets one watch last for a whole scenario.
        server = f"""kube-apiserver --etcd-servers=http://127.0.0.1:2379 --cert-dir=pki --bind-address={SERVERS}
            --advertise-address={SERVERS} --secure-port={PORT} --token-auth-file=tokens --authorization-mode=RBAC
            --service-account-key-file=account.key --service-account-signing-key-file=account.key
            --service-account-issuer={URL} --service-cluster-ip-range={SERVICE_RANGE}
            --kubelet-preferred-address-types=InternalIP --min-request-timeout=10800"""
        processes.serve("kube-apiserver", server.split())
        processes.wait_until(lambda: web.is_listening(PORT, SERVERS), "kube-apiserver's port")
        self._tls = ssl.create_default_context(cafile=ca_file)
        processes.wait_until(lambda: self.request("GET", "/readyz").status == 200, "kube-apiserver")

        common = "--kubeconfig=kubeconfig --leader-elect=false --secure-port=0"
        # On a busy host, a slow kubelet must not count as a failed node.
        controllers = f"""kube-controller-manager {common} --root-ca-file={ca_file} --node-monitor-grace-period=5m
            --service-account-private-key-file=account.key --flex-volume-plugin-dir=volume-plugins
            --pvclaimbinder-sync-period=2s"""
        processes.serve("kube-controller-manager", controllers.split())
        processes.serve("kube-scheduler", ["kube-scheduler", *common.split()])
        processes.serve("coredns", ["coredns", "-conf", processes.write("Corefile", COREFILE)])

    def request(self, method: str, path: str, body: object = None) -> web.Response:
        headers = {"Authorization": f"Bearer {self._token}"}
        if method == "PATCH":
            headers["Content-Type"] = "application/strategic-merge-patch+json"
        return web.request(method, URL + path, body, headers, self._tls)

    def call(self, method: str, path: str, body: object = None) -> Any:
        """Calls the core API, unless the path is absolute.

        Raises FileNotFoundError if the object is missing or was replaced.
        """
        response = self.request(method, path if path.startswith("/") else f"/api/v1/{path}", body)
        if response.status in (404, 409):
            raise FileNotFoundError(path)
        check(response.status < 300, f"{method} {path}: {response.body!r}")
        return response.json()


def ready_since(item: Json) -> str | None:
    """Returns the time at which a pod or a node became ready, or None if it is not ready."""
    for condition in item["status"].get("conditions", []):
        if (condition["type"], condition["status"]) == ("Ready", "True"):
            return str(condition["lastTransitionTime"])
    return None
