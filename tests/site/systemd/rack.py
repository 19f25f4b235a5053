"""The hosts and machines of one scenario.

Needs cgroup v2, alone or beside v1. A lost host's packets are dropped, not refused. Every run
leaves the journals, configurations and commands in target/site/logs/TEST.

No firmware runs: the DHCP probes check the offers and download the boot files, and those for arm64
are placeholders. libfaketime shifts the clocks, but not for `nats-server` or the times of files.
"""

import shutil
import time
from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from typing import ParamSpec, TypeVar

import pytest

from tests.testbed.checks import check
from tests.testbed.cluster import Cluster

from . import guide, network
from .host import Host
from .servers import Server

P = ParamSpec("P")
T = TypeVar("T")

# How long a change may take to reach every host.
SETTLE_SECONDS = 90
ARM64_RAMDISK = "/usr/share/bessemer/ramdisk/arm64"


@dataclass(frozen=True)
class Inputs:
    root: Path
    package: Path
    logs: Path
    old_package: Path | None = None


class Rack(ExitStack):
    """Must run in the namespaces of the fixture `rack`, whose end removes what it has started."""

    def __init__(self, inputs: Inputs, subtests: pytest.Subtests) -> None:
        super().__init__()
        network.create()
        self.inputs, self._subtests = inputs, subtests
        # The hosts that are up and belong to the site.
        self.hosts: list[Host] = []
        self.servers: list[Server] = []
        # It starts no service, only the hosts and machines. `bessemer init` makes the site's keys.
        self._cluster = Cluster(directory=Path("/run/rack"), tls=False)
        self.dir = self._cluster.dir
        self.free_addresses = iter(network.HOSTS)
        self.callback(self._save_logs)

    def new_host(self, package: Path | None = None) -> Host:
        """Boots a host at the next address, and installs the packages."""
        host = Host(next(self.free_addresses), self.inputs.root, self._cluster, self.inputs.logs)
        self.callback(host.save_logs)
        host.boot()
        self.install(host, package or self.inputs.package)
        host.follow(guide.INSTALL_NETWORK_BOOT)
        _add_arm64_placeholders(host)
        return host

    def install(self, host: Host, package: Path) -> None:
        (file,) = package.glob("*.deb")
        host.receive(file)
        host.follow(guide.INSTALL)
        host.path(f"/root/{file.name}").unlink()
        Server.agent_program = package / "bessemer-agent"

    def found(self, command: guide.Command, host: Host | None = None) -> Host:
        host = host or self.new_host()
        host.follow(command)
        self.hosts.append(host)
        return host

    def join(self, host: Host | None = None) -> Host:
        host = host or self.new_host()
        host.follow(guide.JOIN, token=self.hosts[-1].follow(guide.JOIN_TOKEN))
        self.hosts.append(host)
        return host

    def lose(self, host: Host) -> None:
        host.cut_power()
        self.hosts.remove(host)

    def enroll(self, count: int) -> None:
        host = self.hosts[0]
        host.path("/root/password").write_text("the BMC password\n")
        for number in range(1, count + 1):
            server, bmc = Server(self._cluster, str(number)), f"10.0.7.{20 + number}"
            server.start_bmc(bmc)
            # The guide tells scripts to add --yes.
            host.shell(f"{guide.ENROLL.line(bmc=bmc, name=server.node)} --yes")
            self.servers.append(server)

    def verify(self, *checks: Callable[["Rack"], None]) -> None:
        """Runs each check as a subtest, so the scenario continues after a failure."""
        for each in checks:
            with self._subtests.test(each.__name__.lstrip("_")):
                each(self)

    def _save_logs(self) -> None:
        for log in self.dir.glob("*.log"):
            shutil.copy(log, self.inputs.logs)


def _add_arm64_placeholders(host: Host) -> None:
    """Debian 12 has no iPXE for arm64, and the package has a ramdisk for one architecture."""
    host.path("/usr/lib/ipxe/ipxe-arm64.efi").write_text("placeholder")
    ramdisk = host.path(ARM64_RAMDISK)
    ramdisk.mkdir()
    (ramdisk / "architecture").write_text("arm64\n")
    for name in "vmlinuz", "initramfs.zst", "cmdline", "bessemer-ramdisk.iso", "SHA256SUMS":
        (ramdisk / name).hardlink_to(ramdisk.with_name(name))


def eventually(assertion: Callable[P, T], *args: P.args, **kwargs: P.kwargs) -> T:
    """Repeats an observation until it holds. The operator's commands are never repeated."""
    deadline = time.monotonic() + SETTLE_SECONDS
    while True:
        try:
            return assertion(*args, **kwargs)
        except (AssertionError, OSError):
            if time.monotonic() > deadline:
                raise
            time.sleep(0.5)


def check_equal(found: object, expected: object, what: str) -> None:
    check(found == expected, f"{what}: expected {expected}, found {found}")
