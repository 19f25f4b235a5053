"""Runs a Bessemer cluster with simulated machines on loopback, and runs checks against it."""

# The older helpers have no annotations.
# mypy: disable-error-code="no-untyped-call"

import contextlib
import socket
import subprocess
import sys
import traceback
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Any, TypeVar

from keystone_session import free_port, wait_for
from peer import die_with_parent

T = TypeVar("T")

API = """
member_id = 1
data_dir = "{home}/api"
listen = "127.0.0.1:{api}"
rest_listen = "127.0.0.1:{rest}"
image_caches = ["http://127.0.0.1:{cache}"]
members = [{{ id = 1, address = "127.0.0.1:{api}" }}]
"""

IMAGE_CACHE = """
data_dir = "{home}/image-cache"
grpc_listen = "127.0.0.1:{cache}"
http_listen = "127.0.0.1:{cache_http}"
advertised_url = "http://127.0.0.1:{cache_http}"
"""

CONDUCTOR = """
id = "c1"
api_urls = ["http://127.0.0.1:{api}"]
image_caches = ["http://127.0.0.1:{cache}"]
listen = "127.0.0.1:{conductor}"
[fake]
machines_dir = "{home}/machines"
agent_program = "{programs}/bessemer-agent"
"""


class Cluster:
    """One API member, one image cache and one conductor. The addresses are known before the services start."""

    def __init__(self, programs: Path, home: Path) -> None:
        self.programs = programs
        self.home = home
        self.ports = {name: free_port() for name in ("api", "rest", "cache", "cache_http", "conductor")}
        self.rest_url = f"http://127.0.0.1:{self.ports['rest']}"

    def machine(self, node_id: str) -> Path:
        """Returns the directory of a node's simulated machine."""
        return self.home / "machines" / node_id

    @contextlib.contextmanager
    def running(self, client: Any, api: str = "", image_cache: str = "", logs: Sequence[Path] = ()) -> Iterator[None]:
        """Runs the services for the duration of the context.

        `client` is an openstacksdk connection, used to wait for the conductor. `api` and `image_cache` are appended to
        those services' configurations. On failure, prints the end of each log in the home directory and in `logs`.
        """
        services = [
            ("bessemer-image-cache", IMAGE_CACHE, image_cache),
            ("bessemer-api", API, api),
            ("bessemer-conductor", CONDUCTOR, ""),
        ]
        processes = []
        try:
            for name, template, extra in services:
                config = self.home / f"{name}.toml"
                config.write_text(template.format(home=self.home, programs=self.programs, **self.ports) + extra)
                command: list[str | Path] = [self.programs / name, "--config", config]
                subprocess.run([*command, "--check-config"], check=True, stdout=subprocess.DEVNULL)
                with (self.home / f"{name}.log").open("w") as log:
                    processes.append(subprocess.Popen(command, stdout=log, stderr=log, preexec_fn=die_with_parent))
            wait_for("the REST API", lambda: is_listening(self.ports["rest"]))
            wait_for("the image cache", lambda: is_listening(self.ports["cache"]))
            wait_for("the conductor", lambda: any(it.name == "fake-hardware" for it in client.baremetal.drivers()))
            yield
        except BaseException:
            for path in [*self.home.glob("*.log"), *logs]:
                print(f"--- {path.name}", path.read_text()[-3000:], sep="\n", file=sys.stderr)
            raise
        finally:
            for process in reversed(processes):
                process.terminate()
                process.wait(30)


def is_listening(port: int) -> bool:
    with socket.socket() as connection:
        return connection.connect_ex(("127.0.0.1", port)) == 0


def run_checks(checks: Sequence[Callable[[T], None]], fixture: T) -> None:
    """Runs every check even if one fails, then exits with an error if any failed."""
    failed = []
    for check in checks:
        try:
            check(fixture)
        except Exception:
            traceback.print_exc()
            failed.append(check.__name__)
        print(f"{check.__name__}: {'FAILED' if check.__name__ in failed else 'ok'}", flush=True)
    if failed:
        sys.exit(f"failed: {', '.join(failed)}")
