"""The hosts and machines of one scenario.

Needs cgroup v2, alone or beside v1. A lost host's packets are dropped, not refused. Every run
leaves the journals, configurations and commands in target/site/logs/SCENARIO.

No firmware runs: the DHCP probes check the offers and download the boot files, and those for arm64
are placeholders. libfaketime shifts the clocks, but not for `nats-server` or the times of files.
"""

import shutil
import time
import traceback
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import ParamSpec, TypeVar

import guide
import network
from host import Host
from servers import Server
from tests.testbed.checks import Failure, check
from tests.testbed.cluster import Cluster

P = ParamSpec("P")
T = TypeVar("T")

# How long a change may take to reach every host.
SETTLE_SECONDS = 90
ARM64_RAMDISK = "/usr/share/bessemer/ramdisk/arm64"


@dataclass(frozen=True)
class Inputs:
    root: Path
    package: Path
    old_package: Path | None
    logs: Path


class Lab(ExitStack):
    """Must run in the namespaces of `run_isolated`, whose end removes what it has started."""

    def __init__(self, inputs: Inputs) -> None:
        super().__init__()
        network.create()
        self.inputs = inputs
        # The hosts that are up and belong to the site.
        self.hosts: list[Host] = []
        self.servers: list[Server] = []
        # It starts no services here. The machines run their agents through it.
        # It starts no service, only the hosts and machines. `bessemer init` makes the site's keys.
        self._processes = Cluster(directory=Path("/run/lab"), tls=False)
        self.dir = self._processes.dir
        self.free_addresses = iter(network.HOSTS)
        self._failed: list[str] = []
        self.callback(self._finish)

    def new_host(self, package: Path | None = None) -> Host:
        """Boots a host at the next address, and installs the packages."""
        host = Host(next(self.free_addresses), self.inputs.root, self._processes, self.inputs.logs)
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
            server, bmc = Server(self._processes, str(number)), f"10.0.7.{20 + number}"
            server.start_bmc(bmc)
            # The guide tells scripts to add --yes.
            host.shell(f"{guide.ENROLL.line(bmc=bmc, name=server.node)} --yes")
            self.servers.append(server)

    @contextmanager
    def step(self, what: str) -> Iterator[None]:
        """A step that later ones depend on: its failure ends the scenario."""
        start, result = time.monotonic(), "FAILED"
        try:
            yield
            result = "ok"
        finally:
            print(f"{time.strftime('%T')} {what}: {result}, {time.monotonic() - start:.0f} s")

    def verify(self, *checks: Callable[["Lab"], None]) -> None:
        """Runs every check. If one fails, the scenario continues, and fails at its end."""
        for each in checks:
            try:
                with self.step("  " + each.__name__.replace("_", " ").strip()):
                    each(self)
            except Exception:
                traceback.print_exc()
                self._failed.append(each.__name__)

    def _finish(self) -> None:
        for log in self.dir.glob("*.log"):
            shutil.copy(log, self.inputs.logs)
        check(not self._failed, f"failed: {', '.join(self._failed)}")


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
        except (Failure, OSError):
            if time.monotonic() > deadline:
                raise
            time.sleep(0.5)


def check_equal(found: object, expected: object, what: str) -> None:
    check(found == expected, f"{what}: expected {expected}, found {found}")
