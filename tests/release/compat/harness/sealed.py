"""A cluster with TLS, logins, sealed secrets and machines of several disks, as in level-7/."""

import contextlib
import json
import secrets
import shlex
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from . import clock, outputs
from .cluster import Cluster
from .releases import BIN, read_json
from .web import trust

# isort: split
from tests.testbed import web
from tests.testbed.checks import check

AGENT = Path(__file__).with_name("agent")
PROJECTS = ("red", "blue", "green")


class SealedCluster(Cluster):
    """Calls are made as the admin `anna`. Each caller's token is in logins/NAME."""

    def __init__(self, programs: Path = BIN) -> None:
        super().__init__(programs)
        self.env["AGENT_PROGRAM"] = str(programs / "bessemer-agent")
        # The role and name in each service's certificate.
        self._identities = {member: ("member", str(self.member_id(member))) for member in self.members}
        self._identities |= {"conductor": ("conductor", "rack1"), "image-cache": ("image-cache", "cache")}

    def create_keys(self) -> None:
        self.client_env = {}
        self.cli("pki", "init", "--dir=pki")
        for role, name in self._identities.values():
            self.cli("pki", "issue", role, name, "--dir=pki", "--host", self.host)
        self.write("secret-keys", self.cli("secrets", "key"))
        self.write("url-key", secrets.token_hex(32) + "\n")
        (self.dir / "logins").mkdir()
        self.add_to_token_file("anna", "--role=admin")
        self.log_in()

    def add_to_token_file(self, name: str, *options: str) -> None:
        # Before 0.2.0, every token is issued offline.
        offline = ["--offline"] if "--offline" in self.cli("token", "issue", "--help") else []
        issued = self.json("token", "issue", name, *options, *offline)
        self.write(f"logins/{name}", issued["token"])
        file = self.dir / "tokens"
        self.write(file.name, (file.read_text() if file.exists() else "") + issued["line"] + "\n")

    def log_in(self) -> None:
        self.client_env = {
            "BESSEMER_API": ",".join(map(self.url, self.members)),
            "BESSEMER_CA_FILE": "pki/ca.pem",
            "BESSEMER_TOKEN_FILE": "logins/anna",
        }

    def open_sample(self, sample: Path) -> None:
        """Unpacks a sample. The clock continues from its freeze, so no deadline has passed."""
        self.unpack(sample / "data.tar.zst")
        self.env |= clock.starting_at(read_json(sample / "facts.json")["time"])
        self.log_in()

    def url(self, listener: str) -> str:
        return f"https://{self.address(listener)}"

    def config(self, service: str) -> dict[str, object]:
        stem = f"{self.dir}/pki/{'-'.join(self._identities[service])}"
        tls = {"certificate_file": f"{stem}.pem", "key_file": f"{stem}-key.pem", "ca_file": f"{self.dir}/pki/ca.pem"}
        own: dict[str, dict[str, object]] = {
            **{member: {"token_file": "tokens"} for member in self.members},
            "conductor": {
                "fake": {"machines_dir": str(self.dir / "machines"), "agent_program": str(AGENT)},
                "logs": {"dir": str(self.dir / "operation-logs")},
                "signed_urls": {"key_file": "url-key"},
            },
            "image-cache": {"url_key_files": ["url-key"]},
        }
        return super().config(service) | own[service] | {"tls": tls}

    @contextlib.contextmanager
    def caller(self, name: str) -> Iterator[None]:
        before = self.client_env
        self.client_env = before | {"BESSEMER_TOKEN_FILE": f"logins/{name}"}
        try:
            yield
        finally:
            self.client_env = before

    def command(self, line: str, status: int = 0) -> str:
        return self.cli(*shlex.split(line), status=status)

    def verbs(self, nodes: str, *verbs: str, status: int = 0) -> None:
        for verb in verbs:
            self.command(f"node {verb} {nodes} --wait --timeout 200", status)

    def request(self, method: str, path: str, body: object = None) -> Any:
        """Sends a REST request that must succeed, as the current caller."""
        tls = trust(self.dir / "pki/ca.pem")
        token = (self.dir / self.client_env["BESSEMER_TOKEN_FILE"]).read_text()
        response = web.request(method, self.rest_url + path, body, {"X-Auth-Token": token}, tls)
        check(response.status < 300, f"{method} {path}: status {response.status}: {response.body[:600]!r}")
        return json.loads(response.body or "null")

    def machine_of(self, node: str) -> Path:
        return self.machine(self.json("node", "show", node)["metadata"]["id"])

    def resume_agent(self, node: str) -> None:
        """Starts the agent of a machine that was frozen in the ramdisk, with its memory intact."""
        (port,) = self.request("GET", f"/v1/nodes/{node}/ports")["ports"]
        options = ["--api-url", self.url("api"), "--ca-file", f"{self.dir}/pki/ca.pem", "--mac", port["address"]]
        self.spawn(f"agent-{node}", [AGENT, *options, "--state-dir", self.machine_of(node) / "memory"])

    def outputs(self) -> dict[str, Any]:
        """Returns what the member reports, to the admin and to each project. Needs no conductor."""
        views = {"admin": self._view()}
        for project in PROJECTS:
            with self.caller(project):
                views[project] = self._view()
        erased = [node for node in ("storage", "spare") if node in views["admin"]["names"]]
        views["site"] = {
            "settings": outputs.settings(self),
            "tokens": self.json("token", "list"),
            "ports": self.json("port", "list"),
            "erase-reports": {node: self.json("node", "erase-report", node) for node in erased},
        }
        return views

    def _view(self) -> dict[str, Any]:
        return {
            "nodes": {node["metadata"]["name"]: node for node in self.json("node", "list")},
            "rest-nodes": {node["name"]: node for node in self.request("GET", "/v1/nodes/detail")["nodes"]},
            # An added key counts as compatible, but a project must not see more nodes.
            "names": self.cli("node", "list", "-o", "name").split(),
            "allocations": self.json("allocation", "list"),
            "operations": self.json("operation", "list", "--limit=0"),
        }
