"""One installation of the chart, and the commands of its administrator."""

import base64
import json
import secrets
import ssl
import subprocess
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Any

from container import Container
from control_plane import ControlPlane, Json
from kubelet import Kubelet, is_ready, secret_files
from testbed import web
from testbed.checks import Failure, check
from testbed.processes import Processes, output, run

ROOT = Path(__file__).resolve().parents[2]
CHART = ROOT / "deploy/helm/bessemer"
BALANCER: Json = {
    "api": "10.0.8.10",
    "conductors": ["10.0.8.11", "10.0.8.12"],
    "imageCaches": ["10.0.8.13", "10.0.8.14"],
}
MINIMAL: Json = {"image.repository": "bessemer", "network.loadBalancer": BALANCER}


def helm(verb: str, values: Json, *options: str, chart: Path = CHART) -> subprocess.CompletedProcess[str]:
    """`values` has dotted paths as keys."""
    settings = [f"--set-json={key}={json.dumps(value)}" for key, value in values.items()]
    command = ["helm", verb, "bessemer", str(chart), *settings, *options]
    return subprocess.run(command, capture_output=True, text=True, timeout=360)


class Release:
    def __init__(self, processes: Processes, api: ControlPlane, kubelet: Kubelet, namespace: str) -> None:
        self.processes, self.api, self.kubelet, self.namespace = processes, api, kubelet, namespace
        self.values: Json = {}
        self.kubectl("create", "namespace", namespace)

    def kubectl(self, *words: str, stdin: str = "") -> str:
        return run("kubectl", "--namespace", self.namespace, *words, stdin=stdin)

    def get(self, path: str) -> Any:
        return self.api.call("GET", f"namespaces/{self.namespace}/{path}")

    def secret(self, suffix: str) -> dict[str, bytes]:
        return secret_files(self.get(f"secrets/bessemer-{suffix}"))

    def secrets(self) -> Json:
        return {it["metadata"]["name"]: it["data"] for it in self.get("secrets?labelSelector=bessemer-site")["items"]}

    def patch_secret(self, suffix: str, files: dict[str, str]) -> None:
        self.api.call("PATCH", f"namespaces/{self.namespace}/secrets/bessemer-{suffix}", {"stringData": files})

    def wait(self, condition: Callable[[], object], what: str) -> None:
        def poll() -> object:
            time.sleep(0.5)
            try:
                return condition()
            except OSError as error:
                raise Failure(repr(error)) from error

        self.processes.wait_until(poll, what)

    def upgrade(self, changes: Json, wait: bool = True) -> None:
        self.values |= changes
        options = ["--wait", "--wait-for-jobs"] if wait else []
        output(helm("upgrade", self.values, "--install", f"--namespace={self.namespace}", *options))
        if wait:
            self.settle()

    def settle(self) -> None:
        """Waits until every StatefulSet has exactly its pods, updated and ready."""

        def is_settled(it: Json) -> bool:
            counts = {it["status"].get(key, 0) for key in ("replicas", "readyReplicas", "updatedReplicas")}
            is_observed = it["status"].get("observedGeneration") == it["metadata"]["generation"]
            return bool(is_observed and counts == {it["spec"]["replicas"]})

        path = f"/apis/apps/v1/namespaces/{self.namespace}/statefulsets"
        self.wait(lambda: all(map(is_settled, self.api.request("GET", path).json()["items"])), "ready pods")

    def pod(self, suffix: str) -> Container:
        with suppress(KeyError):
            return self.kubelet.containers[self.get(f"pods/bessemer-{suffix}")["metadata"]["uid"]]
        raise Failure(f"pod {suffix} is not running")

    def is_ready(self, suffix: str) -> bool:
        return is_ready(self.get(f"pods/bessemer-{suffix}"))

    def log(self, prefix: str) -> str:
        return "".join(it.read_text() for it in self.processes.dir.glob(f"{self.namespace}-bessemer-{prefix}*.log"))

    def cli(self, *words: str) -> str:
        return output(self.pod("admin-1").exec("bessemer", *words))

    def status(self) -> Any:
        return json.loads(self.cli("cluster", "status", "-o", "json"))["status"]

    def member_address(self, number: int) -> str:
        return f"bessemer-api-{number}.bessemer-api.{self.namespace}.svc.cluster.local:6385"

    def add_member(self, number: int) -> None:
        self.wait(lambda: self.cli("cluster", "add", str(number), self.member_address(number)), "a learner")
        self.wait(lambda: self.cli("cluster", "promote", str(number), "--wait"), "a voter")

    def run_credentials_job(self, expected: str = "all Secrets are current") -> None:
        suffix = f"renew-{secrets.token_hex(3)}"
        self.kubectl("create", "job", f"bessemer-{suffix}", "--from=cronjob/bessemer-credentials")
        self.wait(lambda: expected in self.log(suffix), f"the job to print '{expected}'")
        self.kubectl("delete", "job", f"bessemer-{suffix}", "--cascade=foreground")

    def tls(self) -> ssl.SSLContext:
        return ssl.create_default_context(cadata=self.secret("ca")["tls.crt"].decode())

    def request(self, method: str, path: str, body: object = None, password: bytes | None = None) -> web.Response:
        """Calls the REST API as the operator does with the settings of docs/guides/metal3.md."""
        login = self.secret("rest")
        basic = base64.b64encode(login["username"] + b":" + (password or login["password"])).decode()
        url = f"https://bessemer.{self.namespace}.svc:6380/v1/{path}"
        return web.request(method, url, body, {"Authorization": f"Basic {basic}"}, self.tls())

    def rest(self, method: str, path: str, body: object = None) -> Any:
        response = self.request(method, path, body)
        check(response.status < 300, f"{method} {path}: {response.status} {response.body!r}")
        return response.json() if response.body else None
