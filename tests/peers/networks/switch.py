"""An Open vSwitch with an SSH login, and a gateway host on each VLAN.

All hosts and machines are in one IP subnet, so that only VLANs separate them. The switch runs in user space, and has a
network namespace of its own: otherwise the kernel would answer for the conductors on every switch port.
"""

import ctypes
import json
import os
import socket
import struct
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

from tests.testbed import web
from tests.testbed.checks import check
from tests.testbed.namespace import CLONE_NEWNET
from tests.testbed.processes import Processes, run

NAMESPACE = "switch"
CHASSIS_ID = "02:00:00:00:00:01"
# As in docs/guides/networks.md.
MANAGEMENT_ADDRESS = "10.0.0.21"
SUBNET = "10.77.0.0/24"
CONDUCTORS = "10.77.0.1"
# The name that the agent gives to the first interface of a simulated machine.
INTERFACE = "net0"
LLDP_HEADER = bytes.fromhex(f"0180c200000e {CHASSIS_ID.replace(':', '')} 88cc")

SERVICE, IDLE = "service", "idle"


@dataclass(frozen=True)
class Network:
    name: str
    vlan: int
    # The tenant that may use the network, or SERVICE or IDLE.
    zone: str

    @property
    def gateway(self) -> str:
        return f"10.77.0.{10 + NETWORKS.index(self)}"


NETWORKS = [
    PROVISIONING := Network("provisioning", 10, SERVICE),
    RESCUING := Network("rescuing", 299, SERVICE),
    RED := Network("red", 100, "red"),
    RED_STORAGE := Network("red-storage", 200, "red"),
    RED_BACKUP := Network("red-backup", 201, "red"),
    BLUE := Network("blue", 101, "blue"),
    # A real idle VLAN has no host. This one shows that a running machine is on it.
    PARKED := Network("idle", 999, IDLE),
]


class Switch:
    def __init__(self, owner: Processes) -> None:
        self.key_file = owner.dir / "switch-key"
        self._owner = owner
        self._start_daemons()
        self._start_ssh()
        for network in NETWORKS:
            self.add_host(network.name, network.gateway, f"gw-{network.vlan}", network)
            run("ip", "-n", network.name, "link", "set", INTERFACE, "up")
        self._connect_conductors()

    def add_host(self, namespace: str, address: str, port: str, network: Network) -> None:
        """Creates a namespace whose interface is down, and wired to a new access port."""
        run("ip", "netns", "add", namespace)
        run("ip", "-n", NAMESPACE, "link", "add", port, "type", "veth", "peer", INTERFACE, "netns", namespace)
        run("ip", "-n", namespace, "address", "add", f"{address}/24", "dev", INTERFACE)
        # The user-space datapath does not fill in offloaded checksums.
        run("ip", "netns", "exec", namespace, "ethtool", "--offload", INTERFACE, "tx", "off")
        self._add_port(port, network)

    def move_cable(self, port: str, new_port: str, network: Network) -> None:
        """Moves the cable of an access port to a new port on `network`. The old port keeps its VLAN."""
        (vlan,) = self.vlans(port)
        # The switch would follow the interface to its new name if the port stayed open.
        run("ovs-vsctl", "del-port", port)
        run("ip", "-n", NAMESPACE, "link", "set", port, "down", "name", new_port)
        self.add_empty_port(port, vlan)
        self._add_port(new_port, network)

    def add_empty_port(self, port: str, vlan: int) -> None:
        run("ovs-vsctl", "add-port", "tor", port, f"tag={vlan}")

    def vlans(self, port: str) -> set[int]:
        """Returns the VLANs that the port is configured to carry."""
        columns = "--columns=vlan_mode,tag,trunks"
        row = json.loads(run("ovs-vsctl", "--format=json", columns, "list", "port", port))["data"][0]
        mode, tag, trunks = (cell[1] if isinstance(cell, list) else [cell] for cell in row)
        if mode == ["access"] or (tag and not mode):
            return set(tag)
        return set(tag + trunks) if trunks else {network.vlan for network in NETWORKS}

    def wait_for_vlan(self, port: str, network: Network) -> None:
        """Returns as soon as the port's untagged VLAN is set, which is before the driver's call returns."""
        run("ovs-vsctl", "wait-until", "port", port, f"tag={network.vlan}")

    def _add_port(self, port: str, network: Network) -> None:
        run("ip", "-n", NAMESPACE, "link", "set", port, "up")
        run("ovs-vsctl", "add-port", "tor", port, f"tag={network.vlan}")

    def _start_daemons(self) -> None:
        database, listener = self._owner.dir / "switch.db", Path("/run/openvswitch/db.sock")
        listener.parent.mkdir()
        run("ip", "netns", "add", NAMESPACE)
        run("ovsdb-tool", "create", database, "/usr/share/openvswitch/vswitch.ovsschema")
        self._owner.serve("ovsdb", ["ovsdb-server", database, f"--remote=punix:{listener}", "-vsyslog:off"])
        self._owner.wait_until(listener.exists, "the switch's database")
        run("ovs-vsctl", "--no-wait", "init")
        self._owner.serve("ovs", ["ip", "netns", "exec", NAMESPACE, "ovs-vswitchd", "--disable-system", "-vsyslog:off"])
        run("ovs-vsctl", "add-br", "tor", "--", "set", "bridge", "tor", "datapath_type=netdev")

    def _start_ssh(self) -> None:
        host_key = self._owner.dir / "switch-host-key"
        for key in self.key_file, host_key:
            run("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", key)
        Path("/run/sshd").mkdir()
        run("ip", "address", "add", MANAGEMENT_ADDRESS, "dev", "lo")
        lines = [f"ListenAddress {MANAGEMENT_ADDRESS}", f"HostKey {host_key}", "StrictModes no", "PidFile none"]
        lines += [f"AuthorizedKeysFile {self.key_file}.pub", "PasswordAuthentication no"]
        # The driver waits for a plain prompt that ends in `#`.
        lines += [f"SetEnv HOME={self._owner.dir}", "ForceCommand env PS1='tor# ' /bin/sh -i"]
        config = self._owner.write("sshd.conf", "\n".join(lines))
        self._owner.serve("sshd", ["/usr/sbin/sshd", "-D", "-e", "-f", self._owner.dir / config])
        self._owner.wait_until(lambda: web.is_listening(22, MANAGEMENT_ADDRESS), "the switch's SSH server")

    def _connect_conductors(self) -> None:
        """Puts this namespace on each service network, by a bridge that does not forward between them."""
        run("ip", "link", "add", "services", "address", "02:00:00:00:01:01", "up", "type", "bridge")
        run("ip", "address", "add", f"{CONDUCTORS}/24", "dev", "services")
        for network in PROVISIONING, RESCUING:
            port = f"conductors-{network.vlan}"
            run("ip", "link", "add", port, "master", "services", "type", "veth", "peer", port, "netns", NAMESPACE)
            run("ethtool", "--offload", port, "tx", "off")
            run("bridge", "link", "set", "dev", port, "isolated", "on")
            run("ip", "link", "set", port, "up")
            self._add_port(port, network)


def packet_socket(namespace: str, interface: str, ether_type: int) -> socket.socket:
    """Returns a raw socket on an interface of another namespace."""

    def create() -> socket.socket:
        with open(f"/run/netns/{namespace}") as file:
            result = ctypes.CDLL(None, use_errno=True).setns(file.fileno(), CLONE_NEWNET)
        check(result == 0, f"cannot enter {namespace}: {os.strerror(ctypes.get_errno())}")
        raw = socket.socket(socket.AF_PACKET, socket.SOCK_RAW)
        raw.bind((interface, ether_type))
        return raw

    # Only the temporary thread changes its namespace.
    with ThreadPoolExecutor(1) as thread:
        return thread.submit(create).result()


def lldp_frame(port: str) -> bytes:
    """Returns the announcement of a switch port: chassis id, port name, time to live and end."""
    values = [
        (1, b"\x04" + bytes.fromhex(CHASSIS_ID.replace(":", ""))),
        (2, b"\x05" + port.encode()),
        (3, struct.pack("!H", 120)),
        (0, b""),
    ]
    return LLDP_HEADER + b"".join(struct.pack("!H", kind << 9 | len(value)) + value for kind, value in values)
