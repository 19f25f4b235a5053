"""A cluster with the configuration that the frozen data was made with."""

import json
import os
import shlex
import shutil
import signal
import subprocess
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from tests.testbed.checks import Failure, check
from tests.testbed.cluster import BIN, Cluster
from tests.testbed.processes import Command, Process, kill_descendants
from tests.testbed.web import request

from . import clock, web

# The frozen data contains the addresses of the member, the image server and the image origin.
API, REST, CACHE, IMAGES, CONDUCTOR, ORIGIN, BOOT = range(27900, 27907)
API_METRICS, CONDUCTOR_METRICS, CACHE_METRICS, RECORDER, DEVICES = range(27907, 27912)
PORTS = {"api": API, "api/http": REST, "conductor": CONDUCTOR, "image-cache": CACHE, "image-cache/http": IMAGES}
# The members of a cluster of three. Each one's data directory has its name.
MEMBERS = ("api-1", "api-2", "api-3")
PORTS |= {"api-1": 27913, "api-2": 27914, "api-3": 27915, "api-1/http": 27916, "api-2/http": 27917, "api-3/http": 27918}
# level-5/ was written with these.
LEVEL_5_API, LEVEL_5_REST, LEVEL_5_IMAGES = 29400, 29401, 29403

AGENT = Path(__file__).with_name("agent")

# Exit statuses of `bessemer`. The last one means that no member responds.
FAILED, REFUSED, NO_ANSWER = 1, 2, 4


def address(port: int) -> str:
    return f"{web.HOST}:{port}"


def url(port: int, path: str = "") -> str:
    return f"http://{address(port)}{path}"


class FrozenCluster(Cluster):
    """Has the addresses, names and directories that the frozen data expects, and that every release accepts.

    Its ports are fixed, so it needs a network namespace of its own. With `is_sealed` it has TLS, logins and
    machines of several disks, and uses the keys that `sealed.py` creates or unpacks.
    """

    def __init__(
        self, programs: Path = BIN, *, members: int = 1, is_sealed: bool = False, is_level_5: bool = False
    ) -> None:
        self.is_sealed, self.is_level_5 = is_sealed, is_level_5
        super().__init__(
            programs, members=members, ports=PORTS | ({"api": LEVEL_5_API} if is_level_5 else {}), tls=False
        )
        self.use(programs)
        self.client_env["BESSEMER_ACTOR"] = "anna"
        shutil.copy(Path(__file__).with_name("ipmitool"), self.dir)
        (self.dir / "ramdisk").mkdir()
        for name in ("vmlinuz", "initramfs.zst", "cmdline"):
            self.write(f"ramdisk/{name}", "placeholder\n")

    def use(self, programs: Path) -> None:
        """Takes the commands and services that start from now on from `programs`."""
        self.programs = programs
        self.env["AGENT_PROGRAM"] = str(programs / "bessemer-agent")

    def url(self, listener: str) -> str:
        return f"{'https' if self.is_sealed else 'http'}://{self.address(listener)}"

    def identity(self, service: str) -> tuple[str, str]:
        """Returns the role and the name in a service's certificate."""
        if service in self.members:
            return "member", str(self.member_id(service))
        return service, "rack1" if service == "conductor" else "cache"

    def config(self, service: str) -> dict[str, object]:
        config = super().config(service)
        if service == "image-cache":
            config |= self._cache_config()
        else:
            config |= self._conductor_config() if service == "conductor" else self._member_config(service)
            if (self.dir / "secret-keys").exists():
                config["secret_keys_file"] = "secret-keys"
        if self.is_sealed:
            stem, ca_file = f"{self.dir}/pki/{'-'.join(self.identity(service))}", str(self.ca_file)
            config["tls"] = {"certificate_file": f"{stem}.pem", "key_file": f"{stem}-key.pem", "ca_file": ca_file}
        return config

    def spawn(self, name: str, command: Command, env: Mapping[str, str] = {}, fds: Sequence[int] = ()) -> Process:
        process = super().spawn(name, command, env, fds)
        if "FAKETIME" in {**self.env, **env}:
            self.callback(clock.remove_files_of, process.pid)
        return process

    def start_members(self) -> None:
        """Starts all members before it waits for any, because a conversion may need every voter."""
        for member in self.members:
            self._configure(member, {})
            self._launch(member, self.programs)
        for member in self.members:
            self._wait_for(member)
            self.wait_until(lambda: self.json("node", "list", members=[member]) is not None, member)  # noqa: B023

    def kill_all(self) -> None:
        """Sends SIGKILL to every service before it waits for any, and then kills the agents."""
        self.check_servers()
        for process in self._servers.values():
            os.kill(process.pid, signal.SIGKILL)
        kill_descendants()
        self._servers.clear()

    def unpack(self, archive: Path) -> None:
        subprocess.run(["tar", "--zstd", "--no-same-owner", "-xf", archive, "-C", self.dir], check=True)

    def pack(self, archive: Path, *names: str) -> None:
        options = ["--sparse", "--sort=name", "--owner=0", "--group=0", "--numeric-owner"]
        options.append("--exclude=machines/*.log")
        subprocess.run(["tar", "-I", "zstd -19", *options, "-cf", archive, "-C", self.dir, *names], check=True)

    def cli(self, *words: object, status: int = 0, members: Sequence[str] = (), programs: Path | None = None) -> str:
        """Repeats the command while no member responds, as during a replay on a loaded machine."""
        deadline = time.monotonic() + self.cli_seconds
        while True:
            try:
                return super().cli(*words, status=status, members=members, programs=programs)
            except Failure as failure:
                if f"` exited with {NO_ANSWER}:" not in str(failure) or time.monotonic() > deadline:
                    raise
            self.check_servers()

    def command(self, line: str, status: int = 0) -> str:
        return self.cli(*shlex.split(line), status=status)

    def verbs(self, nodes: str, *verbs: str, status: int = 0) -> None:
        for verb in verbs:
            self.command(f"node {verb} {nodes} --wait --timeout 200", status)

    def restore(self, backup: str | Path, data_dir: str) -> None:
        """Restores a backup as the only member, and starts that member."""
        self.cli(
            "cluster", "restore", backup, "--data-dir", data_dir, "--member-id=1", "--address", self.address("api")
        )
        self.start("api", data_dir=data_dir)

    def verify_tip(self, tip: str, members: Sequence[str] = ()) -> None:
        """Checks that the event chain is intact, and contains `tip`."""
        self.cli("event", "verify", "--against", tip, members=members)

    def machine_of(self, node: str) -> Path:
        return self.machine(self.json("node", "show", node)["metadata"]["id"])

    @contextmanager
    def caller(self, name: str) -> Iterator[None]:
        """Makes the calls to a sealed cluster with the token in logins/NAME."""
        before = self.client_env
        self.client_env = before | {"BESSEMER_TOKEN_FILE": f"logins/{name}"}
        try:
            yield
        finally:
            self.client_env = before

    def request(self, method: str, path: str, body: object = None) -> Any:
        """Sends a REST request that must succeed to a sealed cluster, as the current caller."""
        token = (self.dir / self.client_env["BESSEMER_TOKEN_FILE"]).read_text()
        response = request(method, self.rest_url + path, body, {"X-Auth-Token": token}, web.trust(self.ca_file))
        check(response.status < 300, f"{method} {path}: status {response.status}: {response.body[:600]!r}")
        return json.loads(response.body or "null")

    def _member_config(self, member: str) -> dict[str, object]:
        config: dict[str, object] = {"data_dir": "member", "metrics_listen": address(API_METRICS)}
        if member in MEMBERS:
            # A conductor that waits for a processor must not lose its nodes.
            config = {"data_dir": member, "conductor_lease_milliseconds": 60_000}
        if self.is_level_5:
            config |= {"rest_public_endpoint": url(LEVEL_5_REST), "deploy": {"erase_devices_metadata_priority": 90}}
        return config | ({"token_file": "tokens"} if self.is_sealed else {})

    def _conductor_config(self) -> dict[str, object]:
        config: dict[str, object] = {
            "id": "rack1",
            "http": {"listen": address(BOOT), "ramdisk_dir": str(self.dir / "ramdisk")},
            "power_sync": {"interval_seconds": 0},
            "ipmi": {"ipmitool": str(self.dir / "ipmitool")},
            "metrics_listen": address(CONDUCTOR_METRICS),
        }
        if self.is_sealed or len(self.members) > 1:
            config["fake"] = {"machines_dir": str(self.dir / "machines"), "agent_program": str(AGENT)}
        if self.is_sealed:
            config["signed_urls"] = {"key_file": "url-key"}
            # Three members also run the first releases, which have no operation logs.
            if len(self.members) == 1:
                config["logs"] = {"dir": str(self.dir / "operation-logs")}
        return config

    def _cache_config(self) -> dict[str, object]:
        config: dict[str, object] = {"data_dir": str(self.dir / "cache"), "metrics_listen": address(CACHE_METRICS)}
        # The frozen entries would expire otherwise.
        config["cache_ttl_seconds"] = 0
        return config | ({"url_key_files": ["url-key"]} if self.is_sealed else {})
