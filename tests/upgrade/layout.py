"""Addresses and configuration files of the test cluster. Both builds use the same configuration."""

import json
import socket
from pathlib import Path

from common import Failure

HOST = "127.0.0.1"
MEMBERS = (1, 2, 3)
GRPC_PORTS = {member: 27950 + member for member in MEMBERS}
REST_PORTS = {member: 27960 + member for member in MEMBERS}
CONDUCTOR_PORTS = {"conductor-1": 27971, "conductor-2": 27972}
CACHE_GRPC_PORT = 27980
CACHE_HTTP_PORT = 27981


def url(port: int) -> str:
    return f"http://{HOST}:{port}"


def require_free_ports() -> None:
    """Fails if a port is taken, so that the test never sends requests to another cluster."""
    ports = [*GRPC_PORTS.values(), *REST_PORTS.values(), *CONDUCTOR_PORTS.values(), CACHE_GRPC_PORT, CACHE_HTTP_PORT]
    for port in ports:
        try:
            socket.create_server((HOST, port)).close()
        except OSError as error:
            raise Failure(f"cannot listen on port {port}: {error.strerror}") from error


def images_dir(home: Path) -> Path:
    return home / "images"


def machines_dir(home: Path) -> Path:
    return home / "machines"


def agent_link(home: Path) -> Path:
    """The symbolic link through which simulated machines start the agent. It stands in for the deploy ramdisk."""
    return home / "bessemer-agent"


def member_config(home: Path, member: int) -> str:
    peers = "".join(f'[[members]]\nid = {peer}\naddress = "{HOST}:{port}"\n' for peer, port in GRPC_PORTS.items())
    return f"""\
member_id = {member}
data_dir = {_quote(home / f"member-{member}")}
listen = "{HOST}:{GRPC_PORTS[member]}"
rest_listen = "{HOST}:{REST_PORTS[member]}"
image_caches = ["{url(CACHE_GRPC_PORT)}"]
{peers}"""


def conductor_config(home: Path, name: str) -> str:
    return f"""\
id = "{name}"
api_urls = {json.dumps([url(port) for port in GRPC_PORTS.values()])}
listen = "{HOST}:{CONDUCTOR_PORTS[name]}"
image_caches = ["{url(CACHE_GRPC_PORT)}"]
[agent]
# A conductor that stops while it powers off a simulated machine can leave it on without an agent. The next conductor
# reboots the machine after this time, which must be shorter than the clients' timeout.
silence_seconds = 20
[fake]
machines_dir = {_quote(machines_dir(home))}
agent_program = {_quote(agent_link(home))}
"""


def cache_config(home: Path) -> str:
    return f"""\
data_dir = {_quote(home / "image-cache")}
grpc_listen = "{HOST}:{CACHE_GRPC_PORT}"
http_listen = "{HOST}:{CACHE_HTTP_PORT}"
file_roots = [{_quote(images_dir(home))}]
"""


def _quote(path: Path) -> str:
    return json.dumps(str(path), ensure_ascii=False)
