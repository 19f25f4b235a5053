"""Two bridges with no route between them or to anywhere else, and namespaces on them."""

import ctypes
import errno
import os
import re
import socket
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager

from tests.testbed.checks import check
from tests.testbed.namespace import CLONE_NEWNET
from tests.testbed.processes import run

# Each is a bridge's name, and the prefix of its addresses.
MACHINES, BMCS = "10.0.7", "10.0.9"
# The address of the test's own namespace, which has the clients and the mock servers.
OWN_ADDRESS = f"{MACHINES}.254"
CURRENT = "/proc/thread-self/ns/net"
_libc = ctypes.CDLL(None, use_errno=True)


def create_bridges(owner: ExitStack) -> None:
    """Moves this thread into a new namespace with the bridges, until `owner` closes."""
    owner.enter_context(Namespace(owner, 0).entered())
    _ip(*(f"link add name {it} up type bridge" for it in (MACHINES, BMCS)))
    # Otherwise the bridge takes its MAC address from its ports, and changes it as they are added.
    _ip(f"link set {MACHINES} address 02:00:00:00:00:01", f"address add {OWN_ADDRESS}/24 dev {MACHINES}")


class Namespace:
    """Has the address PREFIX.NUMBER on each of `networks`, until `owner` closes."""

    def __init__(self, owner: ExitStack, number: int, *networks: str) -> None:
        self.addresses = {it: f"{it}.{number}" for it in networks}
        with _restoring_namespace():
            check(_libc.unshare(CLONE_NEWNET) == 0, f"cannot create a network namespace: errno {ctypes.get_errno()}")
            self._fd = owner.enter_context(open(CURRENT)).fileno()
            _ip("link set lo up")
        for network, address in self.addresses.items():
            peer = f"peer name {network} netns /proc/{os.getpid()}/fd/{self._fd}"
            _ip(f"link add name {address} up master {network} type veth {peer}")
            with self.entered():
                _ip(f"address add {address}/24 dev {network}", f"link set {network} up")

    @contextmanager
    def entered(self) -> Iterator[None]:
        """The sockets, threads and processes that this thread creates meanwhile stay in the namespace."""
        with _restoring_namespace():
            _enter(self._fd)
            yield

    def connect(self, address: str, port: int) -> str:
        """Returns `open`, or the error's name."""
        with self.entered(), socket.socket() as probe:
            probe.settimeout(10)
            return errno.errorcode.get(probe.connect_ex((address, port)), "open")

    def listeners(self, network: str) -> set[int]:
        """Returns the TCP and UDP ports that are open at its address on `network`."""
        with self.entered():
            lines = run("ss", "--no-header", "--listening", "--numeric", "--tcp", "--udp").splitlines()
        sockets = [line.split()[4].rpartition(":") for line in lines]
        return {int(port) for host, _, port in sockets if host in (self.addresses[network], "0.0.0.0", "*", "[::]")}

    def record_packets(self) -> None:
        chain = 'chain output { type filter hook output priority 0; oif != "lo" add @sent { ip daddr }; }'
        with self.entered():
            run("nft", f"table ip watch {{ set sent {{ type ipv4_addr; flags dynamic; }}; {chain}; }}")

    def destinations(self) -> set[str]:
        """Returns the addresses outside the namespace to which it has sent a packet since `record_packets`."""
        with self.entered():
            return set(re.findall(r"\d+(?:\.\d+){3}", run("nft", "list set ip watch sent")))


@contextmanager
def _restoring_namespace() -> Iterator[None]:
    with open(CURRENT) as before:
        try:
            yield
        finally:
            _enter(before.fileno())


def _enter(fd: int) -> None:
    check(_libc.setns(fd, CLONE_NEWNET) == 0, f"cannot enter a network namespace: errno {ctypes.get_errno()}")


def _ip(*commands: str) -> None:
    run("ip", "-batch", "-", stdin="\n".join(commands) + "\n")
