"""One installation of the chart, and the commands of its administrator."""

import base64
import json
import secrets
import ssl
import subprocess
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

from tests.testbed import web
from tests.testbed.checks import Failure, check, wait_until
from tests.testbed.processes import Processes, output, run

from .control_plane import ControlPlane, Json, ready_since
from .images import REPOSITORY
from .released import CHART

# A rollout of three members takes minutes, and so can the backoff of a container that has crashed.
WAIT_SECONDS = 900
BALANCER: Json = {
    "api": "10.0.8.10",
    "conductors": ["10.0.8.11", "10.0.8.12"],
    "imageCaches": ["10.0.8.13", "10.0.8.14"],
}
BOOT_URL = f"http://{BALANCER['conductors'][0]}:6387/v1/boot.ipxe"
MINIMAL: Json = {"image.repository": REPOSITORY, "network.loadBalancer": BALANCER}


def helm(verb: str, values: Json, *options: str, chart: Path = CHART) -> subprocess.CompletedProcess[str]:
    """`values` has dotted paths as keys."""
    settings = [f"--set-json={key}={json.dumps(value)}" for key, value in values.items()]
    command = ["helm", verb, "bessemer", str(chart), *settings, *options]
    return subprocess.run(command, capture_output=True, text=True, timeout=WAIT_SECONDS + 120)


class Release:
    def __init__(self, processes: Processes, api: ControlPlane, namespace: str) -> None:
        self.processes, self.api, self.namespace = processes, api, namespace
        self.values: Json = {}
        self.kubectl("create", "namespace", namespace)

    def kubectl(self, *words: str, stdin: str = "") -> str:
        # On a busy host, the API server's first OpenAPI response takes longer than the default.
        options = [f"--namespace={self.namespace}", f"--request-timeout={WAIT_SECONDS}s"]
        return run("kubectl", *options, *words, stdin=stdin, seconds=WAIT_SECONDS)

    def get(self, path: str) -> Any:
        return self.api.call("GET", f"namespaces/{self.namespace}/{path}")

    def secret(self, suffix: str) -> dict[str, bytes]:
        data = self.get(f"secrets/bessemer-{suffix}")["data"]
        return {key: base64.b64decode(value) for key, value in data.items()}

    def secrets(self) -> Json:
        return {it["metadata"]["name"]: it["data"] for it in self.get("secrets?labelSelector=bessemer-site")["items"]}

    def patch_secret(self, suffix: str, files: dict[str, str]) -> None:
        self.api.call("PATCH", f"namespaces/{self.namespace}/secrets/bessemer-{suffix}", {"stringData": files})

    def wait(self, condition: Callable[[], object], what: str) -> None:
        """Polls `condition`, also while it fails. Fails at once if a server of the test exits."""
        errors: list[Exception] = []

        def poll() -> object:
            time.sleep(1)
            self.processes.check_servers()
            try:
                return condition()
            except (Failure, OSError) as error:
                errors.append(error)
                return False

        try:
            wait_until(poll, what, WAIT_SECONDS)
        except Failure as failure:
            raise failure from errors[-1] if errors else None

    def upgrade(self, changes: Json, wait: bool = True, chart: Path = CHART) -> None:
        self.values |= changes
        options = ["--wait", "--wait-for-jobs", f"--timeout={WAIT_SECONDS}s"] if wait else []
        output(helm("upgrade", self.values, "--install", f"--namespace={self.namespace}", *options, chart=chart))
        if wait:
            self.settle()

    def settle(self) -> None:
        """Waits until every StatefulSet has exactly its pods, updated and ready."""

        def is_settled(it: Json) -> bool:
            counts = {it["status"].get(key, 0) for key in ("replicas", "readyReplicas", "updatedReplicas")}
            is_observed = it["status"].get("observedGeneration") == it["metadata"]["generation"]
            return bool(is_observed and counts == {it["spec"]["replicas"]})

        path = f"/apis/apps/v1/namespaces/{self.namespace}/statefulsets"
        self.wait(lambda: all(map(is_settled, self.api.call("GET", path)["items"])), "ready pods")

    def delete(self, *words: str) -> None:
        """Deletes pods or claims. kubectl's own wait can hang if a successor takes the name."""

        def uids(*selection: str) -> set[str]:
            return set(self.kubectl("get", *selection, "--no-headers", "-o=custom-columns=:.metadata.uid").split())

        deleted = uids(*words)
        self.kubectl("delete", "--wait=false", *words)
        self.wait(lambda: deleted.isdisjoint(uids("pods,pvc")), f"the deletion of {' '.join(words)}")

    def uninstall(self) -> None:
        run("helm", "uninstall", "bessemer", f"--namespace={self.namespace}")
        self.wait(lambda: not self.get("pods")["items"], "the pods to end")

    def print_state(self) -> None:
        print(self.kubectl("get", "pods,statefulsets,jobs,pvc", "--output=wide"))
        print(*self.kubectl("events", "--types=Warning").splitlines()[-30:], sep="\n")
        options = ["--selector=app.kubernetes.io/name=bessemer", "--prefix", "--tail=20", "--ignore-errors"]
        subprocess.run(["kubectl", "logs", f"--namespace={self.namespace}", *options], timeout=WAIT_SECONDS)

    def pod(self, suffix: str) -> Any:
        return self.get(f"pods/bessemer-{suffix}")

    def container_id(self, suffix: str) -> str | None:
        """Returns an id that changes with each restart, or None unless the pod keeps running."""
        pod = self.pod(suffix)
        running = [it["containerID"] for it in pod["status"].get("containerStatuses", []) if "running" in it["state"]]
        return running[0] if running and "deletionTimestamp" not in pod["metadata"] else None

    def is_ready(self, suffix: str) -> bool:
        return bool(ready_since(self.pod(suffix)))

    def log(self, suffix: str) -> str:
        return self.kubectl("logs", f"bessemer-{suffix}")

    def exec(self, suffix: str, *words: str, stdin: str = "") -> str:
        options = ["--stdin"] if stdin else []
        return self.kubectl("exec", *options, f"bessemer-{suffix}", "--", *words, stdin=stdin)

    def cli(self, *words: str) -> str:
        return self.exec("admin-1", "bessemer", *words)

    def status(self) -> Any:
        return json.loads(self.cli("cluster", "status", "-o", "json"))["status"]

    def member_address(self, number: int) -> str:
        return f"bessemer-api-{number}.bessemer-api.{self.namespace}.svc.cluster.local:6385"

    def add_member(self, number: int) -> None:
        self.wait(lambda: self.cli("cluster", "add", str(number), self.member_address(number)), "a learner")
        self.wait(lambda: self.cli("cluster", "promote", str(number), "--wait"), "a voter")

    def run_credentials_job(self, expected: str = "all Secrets are current") -> None:
        name = f"bessemer-renew-{secrets.token_hex(3)}"
        self.kubectl("create", "job", name, "--from=cronjob/bessemer-credentials")
        logs = ["logs", f"--selector=job-name={name}", "--tail=-1"]
        self.wait(lambda: expected in self.kubectl(*logs), f"the job to print '{expected}'")
        self.kubectl("delete", "job", name, "--cascade=foreground")

    def tls(self) -> ssl.SSLContext:
        return ssl.create_default_context(cadata=self.secret("ca")["tls.crt"].decode())

    def request(
        self, method: str, path: str, body: object = None, password: bytes | None = None, member: int | None = None
    ) -> web.Response:
        """Calls the REST API as the operator does with the settings of docs/guides/metal3.md."""
        login = self.secret("rest")
        basic = base64.b64encode(login["username"] + b":" + (password or login["password"])).decode()
        host = self.member_address(member).partition(":")[0] if member else f"bessemer.{self.namespace}.svc"
        url = f"https://{host}:6380/v1/{path}"
        return web.request(method, url, body, {"Authorization": f"Basic {basic}"}, self.tls())

    def rest(self, method: str, path: str, body: object = None, member: int | None = None) -> Any:
        response = self.request(method, path, body, member=member)
        check(response.status < 300, f"{method} {path}: {response.status} {response.body!r}")
        return response.json() if response.body else None
