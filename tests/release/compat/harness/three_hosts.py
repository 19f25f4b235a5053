"""A site of three hosts that `bessemer init --dir` sets up."""

import contextlib
import json
import shutil
import subprocess
from collections.abc import Iterator
from typing import Any

from . import clock, outputs
from .cluster import FrozenCluster

ADDRESSES = {"one": "127.0.0.1", "two": "127.0.0.2", "three": "127.0.0.3", "four": "127.0.0.4"}
HOSTS = ("one", "two", "three")
MEMBER_PORT = 6385

# `init` writes absolute paths into the hosts' files. Every process runs in the scratch directory,
# so this path is valid wherever the files are unpacked, and none of them needs an edit.
ROOT = "/proc/self/cwd"

# An operator's addition to each member's file. It keeps a leader in office on a loaded machine.
RAFT_TIMING = "\n[raft]\nheartbeat_milliseconds = 500\nelection_timeout_milliseconds = 4000\n"


class ThreeHosts:
    def __init__(self, cluster: FrozenCluster) -> None:
        self.cluster = cluster
        self._processes: dict[str, subprocess.Popen[bytes]] = {}
        self._context = cluster.client_env = {"BESSEMER_CONTEXTS_FILE": f"{ROOT}/contexts.toml"}

    def __enter__(self) -> None:
        pass

    def __exit__(self, *_: object) -> None:
        self.stop(*self._processes)

    def init(self, host: str, *options: object, status: int = 0) -> None:
        self.cluster.cli("init", "--address", ADDRESSES[host], "--dir", f"{ROOT}/{host}", *options, status=status)
        if status == 0:
            with open(self.cluster.dir / host / "etc/api.toml", "a") as config:
                config.write(RAFT_TIMING)

    def start(self, *hosts: str) -> None:
        """Starts the hosts together, because none becomes ready without a quorum."""
        cluster = self.cluster
        for host in hosts:
            command = [str(cluster.programs / "bessemer"), "serve", "--dir", f"{ROOT}/{host}"]
            self._processes[host] = cluster.spawn(host, command)

        def are_ready() -> bool:
            for host, process in self._processes.items():
                if process.poll() is not None:
                    raise RuntimeError(f"host {host} exited:\n{cluster.log(host)[-2000:]}")
            return all("ready" in cluster.log(host).splitlines() for host in hosts)

        cluster.wait_until(are_ready, f"hosts {', '.join(hosts)} to start")

    def stop(self, *hosts: str) -> None:
        processes = [self._processes.pop(host) for host in hosts]
        for process in processes:
            process.terminate()
        for process in processes:
            process.wait(120)

    def kill(self, host: str) -> None:
        process = self._processes.pop(host)
        process.kill()
        process.wait()
        clock.remove_files_of(process.pid)

    def return_outdated(self) -> None:
        """Runs a copy of the directory `outdated` as the retired host `four`, until it stops."""
        cluster = self.cluster
        shutil.copytree(cluster.dir / "outdated", cluster.dir / "four")
        process = cluster.spawn("outdated", [cluster.programs / "bessemer", "serve", "--dir", f"{ROOT}/four"])
        cluster.wait_until(lambda: process.poll() is not None, "the retired host to stop")
        if not (cluster.dir / "four/etc/retired").exists():
            raise RuntimeError(f"the host did not record its retirement:\n{cluster.log('outdated')[-2000:]}")

    @contextlib.contextmanager
    def client(self, host: str, token_file: str = "") -> Iterator[None]:
        """Directs commands to one host's member, with its `admin` certificate or with a token."""
        etc = f"{host}/etc"
        target = {"BESSEMER_API": f"https://{ADDRESSES[host]}:{MEMBER_PORT}", "BESSEMER_CA_FILE": f"{etc}/ca.pem"}
        certificate = {"BESSEMER_CERTIFICATE_FILE": f"{etc}/admin.pem", "BESSEMER_KEY_FILE": f"{etc}/admin-key.pem"}
        self.cluster.client_env = target | ({"BESSEMER_TOKEN_FILE": token_file} if token_file else certificate)
        try:
            yield
        finally:
            self.cluster.client_env = self._context

    def record(self, host: str) -> Any:
        return json.loads((self.cluster.dir / host / "etc/host.json").read_text())

    def outputs(self, host: str) -> dict[str, Any]:
        """Returns what a host's member reports, without the parts that change while a site runs."""
        cluster = self.cluster
        with self.client(host):
            return {
                "nodes": _select(cluster.json("node", "list"), "metadata", "spec"),
                "settings": outputs.settings(cluster),
                "tokens": cluster.json("token", "list"),
                "hosts": _select(cluster.json("host", "list"), "id", "address", "state"),
                "images": _select(cluster.json("image", "list"), "name", "resolved", "pinned", "named_at"),
            }


def _select(items: list[Any], *keys: str) -> list[Any]:
    return [{key: item[key] for key in keys} for item in items]
