"""One API member, one conductor and one image cache in a scratch directory."""

import json
import os
import shutil
import socket
import subprocess
import tempfile
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, Self

from . import web
from .processes import kill_descendants, supervise, wait_until
from .releases import BIN

# The frozen data contains the addresses of the member, the image server and the image origin.
API, REST, CACHE, IMAGES, CONDUCTOR, ORIGIN, BOOT = range(27900, 27907)
API_METRICS, CONDUCTOR_METRICS, CACHE_METRICS, RECORDER = range(27907, 27911)


def address(port: int) -> str:
    return f"{web.HOST}:{port}"


def url(port: int, path: str = "") -> str:
    return f"http://{address(port)}{path}"


def toml(value: object) -> str:
    """Renders a TOML value, with inline tables."""
    if isinstance(value, dict):
        return "{" + ", ".join(f"{json.dumps(key)} = {toml(item)}" for key, item in value.items()) + "}"
    if isinstance(value, list):
        return "[" + ", ".join(map(toml, value)) + "]"
    return json.dumps(value)


def toml_document(table: Mapping[str, object]) -> str:
    return "".join(f"{key} = {toml(value)}\n" for key, value in table.items())


class Cluster:
    """Runs programs with the scratch directory as their working directory. Only one may be open at a time."""

    def __init__(self, programs: Path = BIN) -> None:
        if not (programs / "bessemer").is_file():
            raise FileNotFoundError(f"{programs}/bessemer not found: build the workspace or set BESSEMER_BIN")
        supervise()
        self.programs = programs
        self._scratch = tempfile.TemporaryDirectory(prefix="bessemer-compat-")
        self.dir = Path(self._scratch.name)
        self._services: dict[str, subprocess.Popen[bytes]] = {}
        self._spawned: list[subprocess.Popen[bytes]] = []
        self.env = {"PATH": os.environ["PATH"] + ":/usr/sbin:/sbin", "HOME": str(self.dir), "NO_COLOR": "1"}
        self.client_env = {"BESSEMER_API": url(API), "BESSEMER_ACTOR": "anna"}
        shutil.copy(Path(__file__).with_name("ipmitool"), self.dir)
        (self.dir / "ramdisk").mkdir()
        for name in ("vmlinuz", "initramfs.zst", "cmdline"):
            self.write(f"ramdisk/{name}", "placeholder\n")

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        for process in self._spawned:
            process.kill()
            process.wait()
        kill_descendants()
        self._scratch.cleanup()

    def write(self, name: str, text: str) -> str:
        """Writes a file that only its owner may read, and returns `name`."""
        (self.dir / name).touch(0o600)
        (self.dir / name).write_text(text, encoding="utf-8")
        return name

    def unpack(self, archive: Path) -> None:
        subprocess.run(["tar", "--zstd", "--no-same-owner", "-xf", archive, "-C", self.dir], check=True)

    def pack(self, archive: Path, *names: str) -> None:
        options = ["--sparse", "--sort=name", "--owner=0", "--group=0", "--numeric-owner", "--exclude=*.log"]
        subprocess.run(["tar", "-I", "zstd -19", *options, "-cf", archive, "-C", self.dir, *names], check=True)

    def spawn(self, name: str, command: Sequence[str | Path], env: Mapping[str, str] = {}) -> subprocess.Popen[bytes]:
        """Starts a background process that logs to NAME.log."""
        with open(self.dir / f"{name}.log", "wb") as log:
            process = subprocess.Popen(
                command, cwd=self.dir, env={**self.env, **env}, stdin=subprocess.DEVNULL, stdout=log, stderr=log
            )
        self._spawned.append(process)
        return process

    def log(self, name: str) -> str:
        return (self.dir / f"{name}.log").read_text(errors="replace")

    def start(self, service: str, env: Mapping[str, str] = {}, **settings: object) -> None:
        """Starts `api`, `conductor` or `image-cache`, with `settings` replacing top-level configuration keys."""
        config = self.write(f"{service}.toml", toml_document(self._config(service) | settings))
        port = {"api": REST, "conductor": CONDUCTOR, "image-cache": IMAGES}[service]
        if _is_listening(port):
            raise RuntimeError(f"port {port} is in use")
        process = self.spawn(service, [self.programs / f"bessemer-{service}", "--config", config], env)
        self._services[service] = process

        def is_ready() -> bool:
            if process.poll() is not None:
                raise RuntimeError(f"bessemer-{service} exited:\n{self.log(service)[-2000:]}")
            if not _is_listening(port):
                return False
            return service != "conductor" or self.has_conductor()

        # The CLI retries until the member has elected itself.
        wait_until(is_ready, f"bessemer-{service} to start")

    def has_conductor(self) -> bool:
        response = web.request(REST, "GET", "/v1/conductors/rack1")
        return response.status == 200 and bool(response.json()["alive"])

    def stop(self, *services: str) -> None:
        for service in services:
            process = self._services.pop(service)
            process.terminate()
            process.wait(60)

    def run(self, program: str, *words: object, env: Mapping[str, str] = {}) -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            [self.programs / program, *map(str, words)],
            cwd=self.dir,
            env={**self.env, **env},
            stdin=subprocess.DEVNULL,
            capture_output=True,
            encoding="utf-8",
            timeout=240,
        )

    def cli(self, *words: object, status: int = 0) -> str:
        """Runs `bessemer`, checks its exit status and returns its output."""
        result = self.run("bessemer", *words, env=self.client_env)
        if result.returncode != status:
            command = " ".join(map(str, words))
            raise AssertionError(f"`bessemer {command}` exited with {result.returncode}:\n{result.stderr[-2000:]}")
        return result.stdout

    def json(self, *words: object) -> Any:
        return json.loads(self.cli(*words, "-o", "json"))

    def state(self, node: str) -> str:
        return str(self.json("node", "show", node)["status"]["provision_state"])

    def _config(self, service: str) -> dict[str, object]:
        shared: dict[str, object] = {"image_caches": [url(CACHE)]}
        if (self.dir / "secret-keys").exists():
            shared["secret_keys_file"] = "secret-keys"
        configs: dict[str, dict[str, object]] = {
            "api": {
                **shared,
                "member_id": 1,
                "members": [{"id": 1, "address": address(API)}],
                "data_dir": "member",
                "listen": address(API),
                "rest_listen": address(REST),
                "metrics_listen": address(API_METRICS),
            },
            "conductor": {
                **shared,
                "id": "rack1",
                "api_urls": [url(API)],
                "listen": address(CONDUCTOR),
                "metrics_listen": address(CONDUCTOR_METRICS),
                "http": {"listen": address(BOOT), "ramdisk_dir": str(self.dir / "ramdisk")},
                "power_sync": {"interval_seconds": 0},
                "ipmi": {"ipmitool": str(self.dir / "ipmitool")},
                "fake": {
                    "machines_dir": str(self.dir / "machines"),
                    "agent_program": str(self.programs / "bessemer-agent"),
                },
            },
            "image-cache": {
                "data_dir": str(self.dir / "cache"),
                "grpc_listen": address(CACHE),
                "http_listen": address(IMAGES),
                "metrics_listen": address(CACHE_METRICS),
                # The frozen entries would expire otherwise.
                "cache_ttl_seconds": 0,
            },
        }
        return configs[service]


def _is_listening(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex((web.HOST, port)) == 0
