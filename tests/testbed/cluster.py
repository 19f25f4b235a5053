"""A cluster of real processes, with simulated machines.

with Cluster(members=3) as cluster:
    cluster.start_all(conductor={"power_sync": {"interval_seconds": 0}})
    cluster.cli("node", "create", "--name=one", "--driver=fake")
    assert cluster.rest("GET", "/v1/nodes/one")["name"] == "one"
"""

import json
import os
import ssl
import subprocess
import time
import uuid
from collections.abc import Mapping, Sequence
from http.client import IncompleteRead
from pathlib import Path
from typing import Any

from . import web
from .checks import TIMEOUT, check
from .processes import Process, Processes, adopt_orphans, kill_descendants, output
from .toml import toml_document

REPOSITORY = Path(__file__).resolve().parents[2]
TARGET = REPOSITORY / os.environ.get("CARGO_TARGET_DIR", "target")
BIN = Path(os.environ.get("BESSEMER_BIN") or TARGET / "debug").resolve()
CACHE = "image-cache"
# The address of a host that `bessemer init` sets up. Its ports are fixed.
SITE_ADDRESS = "127.0.0.2"
REST_RETRY_SECONDS = 30
LOST_CONNECTION = ConnectionError, TimeoutError, IncompleteRead, ssl.SSLEOFError, ssl.SSLZeroReturnError

Settings = Mapping[str, object]
DEFAULTS: Settings = {}
# For a conductor whose machines must boot for each operation, and be powered off after it.
NO_FAST_TRACK: Settings = {"fast_track": {"enabled": False}}


class Cluster(Processes):
    """The services `api`, `conductor` and `image-cache`; or `api-1`, `api-2`, ... for several.

    It is configured as by `bessemer init`: with TLS, logins, sealed secrets, signed image URLs and
    fast track. With `tls=False` it has none of these. Its own calls use an admin's certificate.

    Closing it kills every descendant of this process, so only one may be open at a time.
    """

    def __init__(
        self,
        programs: Path = BIN,
        directory: Path | None = None,
        *,
        members: int = 1,
        conductors: int = 1,
        host: str = web.LOOPBACK,
        ports: Mapping[str, int] = {},
        tls: bool = True,
    ) -> None:
        check((programs / "bessemer").is_file(), f"{programs}/bessemer not found: build it or set BESSEMER_BIN")
        super().__init__(directory)
        # The agents of simulated machines outlive their conductor by design.
        adopt_orphans()
        self.callback(kill_descendants)
        self.programs, self.host = programs, host
        self.members, self.conductors = _names("api", members), _names("conductor", conductors)
        self.cli_seconds = TIMEOUT
        self.client_env: dict[str, str] = {}
        self._ports = dict(ports)
        self._configs: dict[str, Settings] = {}
        self.ca_file = self.dir / "pki/ca.pem"
        self._tls = self._create_pki() if tls else None
        if tls:
            self._create_keys()
        self.client_env["BESSEMER_API"] = ",".join(self.member_urls())
        self.rest_url = self.url(f"{self.members[0]}/http")

    def port(self, listener: str) -> int:
        """`listener` is SERVICE for gRPC, or SERVICE/http. Reserves a port on first use."""
        if listener not in self._ports:
            self._ports[listener] = web.reserve_port(self, self.host)
        return self._ports[listener]

    def address(self, listener: str) -> str:
        return f"{f'[{self.host}]' if ':' in self.host else self.host}:{self.port(listener)}"

    def url(self, listener: str) -> str:
        return f"{'https' if self._tls else 'http'}://{self.address(listener)}"

    def member_urls(self) -> list[str]:
        return list(map(self.url, self.members))

    def process(self, server: str) -> Process:
        """Returns the process of a server that has been started, and has not been stopped."""
        return self._servers[server]

    def machine(self, node_id: str) -> Path:
        """Returns the directory of a node's simulated machine."""
        return self.dir / "machines" / node_id

    def config(self, service: str) -> dict[str, object]:
        """Returns the configuration that a test's settings are merged into, by top-level key."""
        return self._minimal_config(service) | (self._site_config(service) if self._tls else {})

    def trust(self) -> ssl.SSLContext:
        """Returns a context that trusts the cluster's authority, and has no client certificate."""
        return ssl.create_default_context(cafile=self.ca_file)

    def issue_token(self, name: str, role: str = "admin") -> str:
        return str(self.json("token", "issue", name, f"--role={role}")["token"])

    def certificate_env(self, name: str) -> dict[str, str]:
        """Returns the variables with which `bessemer` logs in as the admin `name`."""
        return {f"BESSEMER_{key.upper()}": path for key, path in self.certificate("admin", name).items()}

    def member_id(self, member: str) -> int:
        return self.members.index(member) + 1

    def start(self, service: str, env: Mapping[str, str] = {}, **settings: object) -> None:
        """Starts one service and waits until it is ready."""
        self._configure(service, settings)
        self._launch(service, self.programs, env)
        self._wait_for(service)

    def start_all(self, api: Settings = DEFAULTS, cache: Settings = DEFAULTS, conductor: Settings = DEFAULTS) -> None:
        for services, settings in (self.members, api), ([CACHE], cache), (self.conductors, conductor):
            for service in services:
                self._configure(service, settings)
                self._launch(service, self.programs)
            for service in services:
                self._wait_for(service)

    def start_again(self, service: str, programs: Path) -> None:
        """Starts a stopped service from `programs`, with the configuration that it had."""
        self._launch(service, programs)
        self._wait_for(service)

    def start_dev(self, *more_options: str) -> None:
        """Starts `bessemer dev` in place of the separate services."""
        options = [f"--listen={self.address('api')}", f"--rest={self.address('api/http')}"]
        options += [f"--dashboard={self.address('dashboard')}", f"--data={self.dir}/dev"]
        self.serve("dev", [self.programs / "bessemer", "dev", *options, *more_options])
        self.wait_until(lambda: "is up" in self.log("dev"), "bessemer dev to start")

    def init(self, *options: object, name: str = "site", address: str = SITE_ADDRESS) -> Path:
        """Runs `bessemer init` in place of the separate services, and returns the host's `etc`.

        Commands then use the context that it has saved.
        """
        self.client_env = {"BESSEMER_CONTEXTS_FILE": str(self.dir / "contexts.toml")}
        self.cli("init", "--address", address, "--dir", self.dir / name, *options)
        self.ca_file = self.dir / name / "etc/ca.pem"
        return self.ca_file.parent

    def start_host(self, name: str = "site") -> None:
        """Starts `bessemer serve` for a host that `init` has set up."""
        self.serve(name, [self.programs / "bessemer", "serve", "--dir", self.dir / name])
        self.wait_until(lambda: "ready" in self.log(name).splitlines(), f"host {name} to start")

    def start_site(self) -> None:
        """Sets up and starts a site of one host, with simulated machines."""
        with (self.init("--no-start") / "conductor.toml").open("a") as config:
            config.write(f'[fake]\nmachines_dir = "{self.dir}/machines"\n')
            config.write(f'agent_program = "{self.programs}/bessemer-agent"\n')
        self.start_host()
        self.wait_until(lambda: any(it.get("online") for it in self.json("conductor", "list")), "the conductor")

    def leader(self) -> str:
        """Waits until there is a leader, and returns that member."""
        leader_id = 0

        def is_elected() -> int:
            nonlocal leader_id
            leader_id = int(self.json("cluster", "status")["status"].get("leader_id", 0))
            return leader_id

        self.wait_until(is_elected, "a leader")
        return self.members[leader_id - 1]

    def is_online(self, conductor: str) -> bool:
        online = [each["id"] for each in self.json("conductor", "list") if each.get("online")]
        return self._configs[conductor]["id"] in online

    def run(self, program: str | Path, *words: object, env: Mapping[str, str] = {}) -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            [self.programs / program, *map(str, words)],
            cwd=self.dir,
            env={**self.env, **env},
            stdin=subprocess.DEVNULL,
            capture_output=True,
            encoding="utf-8",
            timeout=self.cli_seconds,
        )

    def cli(self, *words: object, status: int = 0, members: Sequence[str] = (), programs: Path | None = None) -> str:
        """Runs `bessemer` once, checks its exit status and returns its output."""
        env = self.client_env | ({"BESSEMER_API": ",".join(map(self.url, members))} if members else {})
        return output(self.run((programs or self.programs) / "bessemer", *words, env=env), status)

    def json(self, *words: object, members: Sequence[str] = (), programs: Path | None = None) -> Any:
        return json.loads(self.cli(*words, "-o", "json", members=members, programs=programs))

    def state(self, node: str) -> str:
        return str(self.json("node", "show", node)["status"]["provision_state"])

    def rest_response(self, method: str, path: str, body: object = None) -> web.Response:
        """Sends a REST request to the first member, once. It may be refused."""
        return web.request(method, self.rest_url + path, body, tls=self._tls)

    def rest(self, method: str, path: str, body: object = None, members: Sequence[str] = ()) -> Any:
        """Sends a REST request that must succeed.

        After a connection error or a 503, retries on the next member with the same request id.
        """
        headers = {"X-Request-Id": str(uuid.uuid4())}
        deadline = time.monotonic() + REST_RETRY_SECONDS
        while True:
            for member in members or self.members:
                try:
                    response = web.request(method, self.url(f"{member}/http") + path, body, headers, self._tls)
                except LOST_CONNECTION as error:
                    problem = f"{method} {path} on {member}: {error!r}"
                    continue
                if response.status < 300:
                    return response.json() if response.body else None
                problem = f"{method} {path} on {member}: status {response.status}: {response.body[:600]!r}"
                check(response.status == 503, problem)
            check(time.monotonic() < deadline, problem)
            time.sleep(0.1)

    def _minimal_config(self, service: str) -> dict[str, object]:
        listen, http, data = self.address(service), self.address(f"{service}/http"), str(self.dir / service)
        if service == CACHE:
            return {"data_dir": data, "grpc_listen": listen, "http_listen": http}
        shared: dict[str, object] = {"listen": listen, "image_caches": [self.url(CACHE)]}
        if service in self.conductors:
            fake = {"machines_dir": str(self.dir / "machines"), "agent_program": str(self.programs / "bessemer-agent")}
            return shared | {"id": service, "api_urls": self.member_urls(), "fake": fake}
        peers = [{"id": self.member_id(member), "address": self.address(member)} for member in self.members]
        return shared | {"member_id": self.member_id(service), "members": peers, "data_dir": data, "rest_listen": http}

    def _site_config(self, service: str) -> dict[str, object]:
        """tests/cluster/test_fixture.py compares this with the files that `bessemer init` writes."""
        config: dict[str, object] = {"metrics_listen": self.address(f"{service}/metrics")}
        url_key = str(self.dir / "url-key")
        if service == CACHE:
            return config | {"url_key_files": [url_key]}
        config["secret_keys_file"] = str(self.dir / "secret-keys")
        if service in self.conductors:
            logs = {"dir": str(self.dir / service / "operation-logs")}
            return config | {"signed_urls": {"key_file": url_key}, "fast_track": {"enabled": True}, "logs": logs}
        dashboard = self.address(f"{service}/dashboard")
        return config | {"token_file": str(self.dir / "tokens"), "dashboard_listen": dashboard}

    def _configure(self, service: str, settings: Settings) -> None:
        config = self.config(service)
        if self._tls:
            identity = ("member", self.member_id(service)) if service in self.members else (_kind(service), service)
            config["tls"] = self.certificate(*identity, "--host", self.host)
        self._configs[service] = {**config, **settings}

    def _launch(self, service: str, programs: Path, env: Mapping[str, str] = {}) -> None:
        check(not web.is_listening(self.port(service), self.host), f"{self.address(service)} is in use")
        config = self.write(f"{service}.toml", toml_document(self._configs[service]))
        # Raft requests time out after 75 ms, so members that wait for a processor lose their
        # quorum. Without the privilege, `nice` warns and runs the member at normal priority.
        priority = ["nice", "-n", "-15"] if service in self.members and len(self.members) > 1 else []
        self.serve(service, [*priority, programs / f"bessemer-{_kind(service)}", "--config", config], env)

    def _wait_for(self, service: str) -> None:
        # A member need not have a leader yet, because clients retry.
        port = self.port(service if service in self.conductors else f"{service}/http")
        self.wait_until(lambda: web.is_listening(port, self.host), f"{service} to listen")
        if service in self.conductors:
            self.wait_until(lambda: self.is_online(service), f"{service} to come online")

    def _create_pki(self) -> ssl.SSLContext:
        self.cli("pki", "init", "--dir=pki")
        self.client_env |= self.certificate_env("test")
        context = self.trust()
        context.load_cert_chain(self.client_env["BESSEMER_CERTIFICATE_FILE"], self.client_env["BESSEMER_KEY_FILE"])
        return context

    def _create_keys(self) -> None:
        self.write("secret-keys", self.cli("secrets", "key"))
        self.write("url-key", f"{os.urandom(32).hex()}\n")
        self.write("tokens", "")

    def certificate(self, role: str, name: object, *options: str) -> dict[str, str]:
        stem = f"{self.dir}/pki/{role}-{name}"
        if not Path(f"{stem}.pem").exists():
            self.cli("pki", "issue", role, name, "--dir=pki", *options)
        return {"certificate_file": f"{stem}.pem", "key_file": f"{stem}-key.pem", "ca_file": str(self.ca_file)}


def _names(kind: str, count: int) -> list[str]:
    return [kind] if count == 1 else [f"{kind}-{number + 1}" for number in range(count)]


def _kind(service: str) -> str:
    return service.rstrip("-0123456789")
