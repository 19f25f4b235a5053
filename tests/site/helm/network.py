"""The test's networks. The test's own namespace is the router.

The Kubernetes nodes and the machine share one segment. Beyond it, the machine has a route only to
the load balancer's addresses, so it reaches no pod, no cluster address and no DNS server.
"""

from pathlib import Path

from tests.testbed.processes import run

from .isolation import cover

# Where the test runs the control plane, DNS, the BMC and its other servers.
SERVERS = "10.0.9.1"
ROUTER = "10.0.7.200"
NODES = {f"node-{number}": f"10.0.7.{number}" for number in (1, 2, 3)}
POD_RANGE = "10.80.0.0/16"
POD_SUBNETS = {name: f"10.80.{number}.0/24" for number, name in enumerate(NODES, 1)}
SERVICE_RANGE = "10.81.0.0/24"
BALANCER_RANGE = "10.0.8.0/24"
ON_MACHINE = ["nsenter", "--net=/run/netns/machine"]


def create() -> None:
    _ip("link set lo up", f"address add {SERVERS}/32 dev lo")
    _ip("link add rack up type bridge", f"address add {ROUTER}/24 dev rack")
    # A redirect would outlast the move of a load balancer's address to another node.
    for name in ("all", "rack"):
        Path(f"/proc/sys/net/ipv4/conf/{name}/send_redirects").write_text("0")
    Path("/proc/sys/net/ipv4/ip_forward").write_text("1")

    pod_routes = {name: f"route add {POD_SUBNETS[name]} via {address}" for name, address in NODES.items()}
    for name, address in NODES.items():
        others = [route for other, route in pod_routes.items() if other != name]
        _add_host(name, "eth0", address, f"route add default via {ROUTER}", *others)
        settings = ("ipv4/ip_forward", "bridge/bridge-nf-call-iptables")
        run("nsenter", f"--net=/run/netns/{name}", "tee", *(f"/proc/sys/net/{it}" for it in settings), stdin="1")
    _ip(*pod_routes.values(), f"route add {SERVICE_RANGE} via {NODES['node-1']}")
    # The DHCP client of tests/site/systemd expects this interface name and address.
    _add_host("machine", "site", "10.0.7.254", f"route add {BALANCER_RANGE} via {ROUTER}")

    cover("/etc/hosts", "127.0.0.1 localhost\n")
    cover("/etc/resolv.conf", f"nameserver {SERVERS}\nsearch cluster.local\noptions ndots:3\n")


def route(address: str, node: str) -> None:
    _ip(f"route replace {address} via {NODES[node]}")


def _add_host(name: str, interface: str, address: str, *routes: str) -> None:
    _ip(f"netns add {name}", f"link add {name} up master rack type veth peer name {interface} netns {name}")
    commands = ["link set lo up", f"link set {interface} up", f"address add {address}/24 dev {interface}", *routes]
    run("ip", "-netns", name, "-batch", "-", stdin="\n".join(commands) + "\n")


def _ip(*commands: str) -> None:
    run("ip", "-batch", "-", stdin="\n".join(commands) + "\n")
