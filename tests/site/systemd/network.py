"""The site's network: one bridge with no route to any other network."""

import re
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from tests.testbed.processes import run

BRIDGE = "site"
# The bridge has this address. Machines and outside clients connect from it.
ROUTER = "10.0.7.254"
HOSTS = [f"10.0.7.{number}" for number in range(5, 12)]
IMAGE_PORT = 6391


def create() -> None:
    _ip(["link set lo up", f"link add {BRIDGE} address {_mac(ROUTER)} up type bridge"])
    add_address(ROUTER)
    _ip(_neighbours(BRIDGE))


def add_address(address: str) -> None:
    _ip([f"address add {address}/24 dev {BRIDGE}"])


def add_host(address: str) -> str:
    """Returns the path of a new network namespace with this address."""
    peer = f"eth0 address {_mac(address)} netns {address}"
    _ip([f"netns add {address}", f"link add {_port(address)} up type veth peer name {peer}"])
    inside = ["link set eth0 up", f"address add {address}/24 brd + dev eth0", f"route add default via {ROUTER}"]
    _ip(["link set lo up", *inside, *_neighbours("eth0")], "-netns", address)
    return f"/run/netns/{address}"


def connect(address: str) -> None:
    _ip([f"link set {_port(address)} master {BRIDGE}"])


def disconnect(address: str) -> None:
    """Drops the host's packets. Its peers get no error."""
    _ip([f"link set {_port(address)} nomaster"])


@contextmanager
def slow_image_downloads() -> Iterator[None]:
    rule = f"tcp sport {IMAGE_PORT} limit rate over 100 kbytes/second drop"
    run("nft", f"table ip slow {{ chain input {{ type filter hook input priority 0; {rule}; }}; }}")
    try:
        yield
    finally:
        run("nft", "delete table ip slow")


@contextmanager
def watch_bmcs() -> Iterator[Callable[[], set[str]]]:
    """Yields a function that returns the addresses that have connected or sent data to a BMC."""
    rule = "tcp dport 443 tcp flags & (syn | psh) != 0 add @clients { ip saddr }"
    chain = f"chain input {{ type filter hook input priority 0; {rule}; }}"
    run("nft", f"table ip bmcs {{ set clients {{ type ipv4_addr; flags dynamic; }}; {chain}; }}")
    try:
        yield lambda: set(re.findall(r"\d+(?:\.\d+){3}", run("nft", "list set ip bmcs clients")))
    finally:
        run("nft", "delete table ip bmcs")


def _neighbours(device: str) -> list[str]:
    # Without these, a failed ARP request would tell a peer that a host is unreachable.
    return [f"neighbour add {host} lladdr {_mac(host)} dev {device} nud permanent" for host in HOSTS]


def _mac(address: str) -> str:
    return "02:00:" + ":".join(f"{int(part):02x}" for part in address.split("."))


def _port(address: str) -> str:
    return f"host{address.rpartition('.')[2]}"


def _ip(commands: list[str], *options: str) -> None:
    run("ip", *options, "-batch", "-", stdin="\n".join(commands) + "\n")
