"""The model's simulated machine, in a network namespace on a switch port."""

import shutil
import subprocess
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

from tests.cluster.model.machine import AgentProcess, Machine, Running
from tests.testbed.cluster import Cluster
from tests.testbed.processes import run

from .switch import INTERFACE, SERVICE, Network, Switch

# Each tenant deploys an image of its own, so the disk shows whose system boots.
BUILDS = {"red": 1, "blue": 2}
LLDP_WAIT_SECONDS = 10

# The agent ignores interfaces without hardware, so it is shown a directory that describes a real card.
BOOT = 'mount --bind "$1" /sys/class/net && shift && exec "$@"'


class WiredMachine(Machine):
    """A machine whose link is up only while it is powered on. Its name is a hexadecimal digit."""

    def __init__(self, cluster: Cluster, switch: Switch, name: str, network: Network) -> None:
        super().__init__(cluster, name)
        self.namespace, self.address = f"machine-{name}", f"10.77.0.{100 + int(name, 16)}"
        self.switch_port = f"port-{name}"
        # The zones with which the running system or agent may exchange frames.
        self.zones: frozenset[str] = frozenset()
        # Zones that are allowed in addition to whatever boots next.
        self.extra_zones: frozenset[str] = frozenset()
        self.is_moved_live = False
        self.starts = 0
        # Fetches the boot script in a network boot, and returns whether it names the agent.
        self.network_boot: Callable[[WiredMachine], bool] = lambda _: False
        switch.add_host(self.namespace, self.address, self.switch_port, network)
        self._ip("link", "set", INTERFACE, "address", self.board.mac)
        self._describe_card()

    def power_on(self) -> None:
        if self.running == Running.OFF:
            self.starts += 1
            self._ip("link", "set", INTERFACE, "up")
            self._try_network_boot()
        super().power_on()
        if self.running == Running.SYSTEM:
            self.zones = self.extra_zones | {self.tenant() or "an earlier owner"}

    def power_off(self) -> None:
        self.zones = frozenset()
        super().power_off()
        self._ip("link", "set", INTERFACE, "down")

    def tenant(self) -> str | None:
        """Returns the tenant whose image is on a disk."""
        builds = {disk.build() for disk in self.disks.values()}
        return next((tenant for tenant, build in BUILDS.items() if build in builds), None)

    @contextmanager
    def moved_live(self) -> Iterator[None]:
        """Marks a move that the machine runs through.

        Between two of its commands, the driver for Open vSwitch leaves the port a trunk of all VLANs. Meanwhile only
        the machine's untagged frames are judged.
        """
        self.is_moved_live = True
        try:
            yield
        finally:
            self.is_moved_live = False

    def run(self, *command: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run(["ip", "netns", "exec", self.namespace, *command], capture_output=True, text=True)

    def ping(self, addresses: Iterable[str], seconds: int) -> set[str]:
        """Pings the addresses concurrently, and returns those that answer in time."""

        def answers(address: str) -> bool:
            return self.run("ping", "-n", "-c", "1", "-i", "0.2", "-w", str(seconds), address).returncode == 0

        self._ip("neighbour", "flush", "all")
        targets = list(addresses)
        with ThreadPoolExecutor(16) as threads:
            return {address for address, ok in zip(targets, threads.map(answers, targets), strict=True) if ok}

    def _try_network_boot(self) -> None:
        if self.boot["Target"] == "Pxe" and self.boot["Enabled"] != "Disabled" and self.network_boot(self):
            if self.boot["Enabled"] == "Once":
                self.boot |= {"Target": "None", "Enabled": "Disabled"}
            self._token = b""
            self._start_agent()

    def _start_agent(self) -> None:
        state = self._dir / "run"
        shutil.rmtree(state, ignore_errors=True)
        state.mkdir()
        (state / "boot-token").write_bytes(self._token)
        options = [f"--api-url={self._cluster.url('api')}", f"--state-dir={state}", f"--steps-dir={state}/steps"]
        options += [f"--system-uuid={self.board.uuid}", f"--lldp-wait-seconds={LLDP_WAIT_SECONDS}"]
        options += ["--rescue-program=/bin/true", f"--ca-file={self._cluster.ca_file}"]
        for index, disk in enumerate(self.disks.values()):
            disk.attach(self.slot(index))
            options.append(f"--disk={self.slot(index)}")
        enter = ["ip", "netns", "exec", self.namespace, "sh", "-c", BOOT, "boot", str(self._dir / "net")]
        agent = [*enter, str(self._cluster.programs / "bessemer-agent"), *options]
        self._agent = AgentProcess(self._cluster.spawn(f"agent-{self.name}", agent))
        self.running = Running.AGENT
        self.zones = self.extra_zones | {SERVICE}

    def _describe_card(self) -> None:
        card = self._dir / "net" / INTERFACE
        (card / "device").mkdir(parents=True)
        index = self.run("cat", f"/sys/class/net/{INTERFACE}/ifindex").stdout
        for name, value in {"address": self.board.mac, "carrier": "1", "ifindex": index}.items():
            (card / name).write_text(value)

    def _ip(self, *words: str) -> None:
        run("ip", "-n", self.namespace, *words)
