"""One API member, one conductor and one image cache in a scratch directory."""

import shutil
import subprocess
import time
from collections.abc import Mapping, Sequence
from pathlib import Path

from . import clock, web
from .processes import lock_ports
from .releases import BIN

# isort: split
import testbed.cluster
from tests.testbed.checks import Failure
from tests.testbed.processes import Command, Process
from tests.testbed.toml import toml_document as toml_document

# The frozen data contains the addresses of the member, the image server and the image origin.
API, REST, CACHE, IMAGES, CONDUCTOR, ORIGIN, BOOT = range(27900, 27907)
API_METRICS, CONDUCTOR_METRICS, CACHE_METRICS, RECORDER, DEVICES = range(27907, 27912)
PORTS = {"api": API, "api/http": REST, "conductor": CONDUCTOR, "image-cache": CACHE, "image-cache/http": IMAGES}
# The members of a cluster of three.
PORTS |= {"api-1": 27913, "api-2": 27914, "api-3": 27915, "api-1/http": 27916, "api-2/http": 27917, "api-3/http": 27918}
METRICS = {"api": API_METRICS, "conductor": CONDUCTOR_METRICS, "image-cache": CACHE_METRICS}

# The exit status of `bessemer` if no member responds.
NO_ANSWER = 4


def address(port: int) -> str:
    return f"{web.HOST}:{port}"


def url(port: int, path: str = "") -> str:
    return f"http://{address(port)}{path}"


class Cluster(testbed.cluster.Cluster):
    """A cluster with the addresses, names and directories that the frozen data expects."""

    member_count = 1

    def __init__(self, programs: Path = BIN) -> None:
        lock_ports()
        super().__init__(programs, members=self.member_count, ports=PORTS, tls=False)
        self.client_env["BESSEMER_ACTOR"] = "anna"
        shutil.copy(Path(__file__).with_name("ipmitool"), self.dir)
        (self.dir / "ramdisk").mkdir()
        for name in ("vmlinuz", "initramfs.zst", "cmdline"):
            self.write(f"ramdisk/{name}", "placeholder\n")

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

    def spawn(self, name: str, command: Command, env: Mapping[str, str] = {}, fds: Sequence[int] = ()) -> Process:
        process = super().spawn(name, command, env, fds)
        if "FAKETIME" in {**self.env, **env}:
            self.callback(clock.remove_files_of, process.pid)
        return process

    def start_together(self, *services: str) -> None:
        for service in services:
            self._configure(service, {})
            self._launch(service, self.programs)
        for service in services:
            self._wait_for(service)

    def unpack(self, archive: Path) -> None:
        subprocess.run(["tar", "--zstd", "--no-same-owner", "-xf", archive, "-C", self.dir], check=True)

    def pack(self, archive: Path, *names: str) -> None:
        options = ["--sparse", "--sort=name", "--owner=0", "--group=0", "--numeric-owner"]
        options.append("--exclude=machines/*.log")
        subprocess.run(["tar", "-I", "zstd -19", *options, "-cf", archive, "-C", self.dir, *names], check=True)

    def has_conductor(self) -> bool:
        return self.is_online("conductor")

    def config(self, service: str) -> dict[str, object]:
        own: dict[str, dict[str, object]] = {
            "api": {"data_dir": "member"},
            "conductor": {
                "id": "rack1",
                "http": {"listen": address(BOOT), "ramdisk_dir": str(self.dir / "ramdisk")},
                "power_sync": {"interval_seconds": 0},
                "ipmi": {"ipmitool": str(self.dir / "ipmitool")},
            },
            # The frozen entries would expire otherwise.
            "image-cache": {"data_dir": str(self.dir / "cache"), "cache_ttl_seconds": 0},
        }
        kind = "api" if service in self.members else service
        config = super().config(service) | own[kind] | {"metrics_listen": address(METRICS[kind])}
        if service != "image-cache" and (self.dir / "secret-keys").exists():
            config["secret_keys_file"] = "secret-keys"
        return config


class Level5Cluster(Cluster):
    """Has the member address, REST links and cleaning priority that level-5/ was written with."""

    api_port, images_port = 29400, 29403

    @classmethod
    def stored_settings(cls, service: str) -> dict[str, object]:
        member = cls.api_port
        stored: dict[str, dict[str, object]] = {
            "api": {
                "listen": address(member),
                "members": [{"id": 1, "address": address(member)}],
                "rest_public_endpoint": url(29401),
                "deploy": {"erase_devices_metadata_priority": 90},
            },
            "conductor": {"api_urls": [url(member)]},
        }
        return stored.get(service, {})

    def start(self, service: str, env: Mapping[str, str] = {}, **settings: object) -> None:
        self.client_env["BESSEMER_API"] = url(self.api_port)
        super().start(service, env, **self.stored_settings(service), **settings)
