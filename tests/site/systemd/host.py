"""A Debian host under systemd-nspawn. Its disk is an overlay in memory."""

import json
import os
import shutil
import signal
import ssl
import subprocess
import time
import tomllib
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from tests.testbed.checks import TIMEOUT, check, wait_until
from tests.testbed.processes import Processes, output, run

from . import cgroups, network
from .guide import Command

DISK_SIZE = "16G"
ENVIRONMENT = {"PATH": "/usr/sbin:/usr/bin:/sbin:/bin", "HOME": "/root", "DEBIAN_FRONTEND": "noninteractive"}
# The exit status with which systemd-nspawn asks to be started again.
REBOOTED = 133
CLOCK_FILE = "/etc/faketimerc"
# Containers share the kernel's wall clock. These variables shift it by the offset in CLOCK_FILE.
FAKETIME = (
    "LD_PRELOAD=/usr/$LIB/faketime/libfaketimeMT.so.1 FAKETIME_CACHE_DURATION=1 FAKETIME_DISABLE_SHM=1"
    " FAKETIME_DONT_FAKE_MONOTONIC=1 FAKETIME_FORCE_MONOTONIC_FIX=0 NO_FAKE_STAT=1 FAKE_UTIME=0"
)


class Host:
    def __init__(self, address: str, base: Path, processes: Processes, logs: Path) -> None:
        self.address, self._processes, self._logs = address, processes, logs
        self._name = f"host-{address.replace('.', '-')}"
        self._disk = processes.dir / self._name
        self._root = self._disk / "root"
        self._namespace = network.add_host(address)
        self._pid: int | None = None
        self._variables: list[str] = []
        run("mount", "--mkdir", "-t", "tmpfs", "-o", f"size={DISK_SIZE}", "tmpfs", self._disk)
        for name in "upper", "work":
            (self._disk / name).mkdir()
        layers = f"lowerdir={base},upperdir={self._disk}/upper,workdir={self._disk}/work"
        run("mount", "--mkdir", "-t", "overlay", "-o", layers, "overlay", self._root)

    def __str__(self) -> str:
        return self.address

    @property
    def id(self) -> int:
        return int(tomllib.loads(self.etc("api.toml").read_text())["member_id"])

    def boot(self) -> None:
        self.power_on()
        self.wait_for_boot()

    def power_on(self) -> None:
        network.connect(self.address)
        group = cgroups.create(self._name)
        command = [*cgroups.enter(group), "systemd-nspawn", "--boot"]
        command += [f"--directory={self._root}", f"--machine={self._name}", "--register=no", "--keep-unit"]
        command += [f"--network-namespace-path={self._namespace}", "--link-journal=no", "--resolv-conf=off"]
        # dnsmasq needs this capability.
        command += ["--capability=CAP_NET_ADMIN"]
        self._container = self._processes.spawn(self._name, command, {"SYSTEMD_NSPAWN_UNIFIED_HIERARCHY": "1"})
        self._init = group / "payload/init.scope/cgroup.procs"

    def wait_for_boot(self) -> None:
        def has_booted() -> bool:
            check(self._container.poll() is None, f"{self} did not boot:\n{self._processes.log(self._name)}")
            if not self._init.exists() or not (pids := self._init.read_text().split()):
                return False
            self._pid = min(map(int, pids))
            return self.attempt("systemctl is-system-running --wait").stdout.strip() in ("running", "degraded")

        wait_until(has_booted, f"{self} to boot")

    def cut_power(self) -> None:
        """Ends the host without a last packet."""
        assert self._pid, f"{self} is off"
        network.disconnect(self.address)
        os.kill(self._pid, signal.SIGKILL)
        self._container.wait(TIMEOUT)
        self._pid = None

    def reboot(self) -> None:
        # The shutdown may end this command too.
        self.attempt("systemctl reboot")
        check(self._container.wait(TIMEOUT) == REBOOTED, f"{self} did not reboot")
        self.boot()

    def renumber(self, address: str) -> None:
        assert not self._pid, f"{self} is on"
        self.address, self._namespace = address, network.add_host(address)

    def install_clock(self) -> None:
        """Makes `set_clock` apply to later commands and services. nats-server bypasses libc, and ignores it."""
        self.shell("apt install libfaketime")
        self.set_clock(0)
        drop_in = self.path("/etc/systemd/system/bessemer-.service.d/clock.conf")
        drop_in.parent.mkdir()
        drop_in.write_text(f"[Service]\nEnvironment={FAKETIME}\n")
        self.shell("systemctl daemon-reload")
        self._variables = FAKETIME.split()

    def set_clock(self, days_ahead: int) -> None:
        staging = self.path(f"{CLOCK_FILE}.new")
        staging.write_text(f"{days_ahead:+}d\n")
        staging.replace(self.path(CLOCK_FILE))

    @contextmanager
    def full_disk(self) -> Iterator[None]:
        self.resize_disk(str(shutil.disk_usage(self._disk).used + (32 << 20)))
        try:
            message = self.attempt("cat /dev/zero >ballast").stderr
            check("No space left" in message, f"the disk of {self} is not full: {message}")
            yield
        finally:
            self.resize_disk()
            self.shell("rm ballast")

    def resize_disk(self, size: str = DISK_SIZE) -> None:
        run("mount", "-o", f"remount,size={size}", self._disk)

    def attempt(self, line: str) -> subprocess.CompletedProcess[str]:
        """Runs a shell command as root in /root."""
        assert self._pid, f"{self} is off"
        command = ["nsenter", f"--target={self._pid}", "--all", "env", *self._variables, "sh", "-c", f"cd && {line}"]
        start, clock = time.monotonic(), time.strftime("%T")
        result = subprocess.run(command, env=ENVIRONMENT, input="", capture_output=True, text=True, timeout=TIMEOUT)
        result.args = [f"{self}#", line]
        with (self._logs / "commands.log").open("a") as log:
            heading = f"{clock} {self}# {line} [exit {result.returncode}, {time.monotonic() - start:.1f} s]"
            log.write(f"{heading}\n{result.stdout[-6000:]}{result.stderr}\n")
        return result

    def shell(self, line: str) -> str:
        """Runs a command that observes the site, gives it work or damages it. It must succeed."""
        return output(self.attempt(line))

    def follow(self, command: Command, **values: object) -> str:
        """Runs a command of the guides, which must succeed."""
        return self.shell(command.line(**{"address": self.address, **values})).strip()

    def refusal(self, command: Command, **values: object) -> str:
        """Runs a command of the guides that must fail, and returns its message."""
        result = self.attempt(command.line(**{"address": self.address, **values}))
        check(result.returncode != 0, f"`{' '.join(result.args)}` succeeded:\n{result.stdout}")
        return result.stderr

    def query(self, arguments: str) -> Any:
        return json.loads(self.shell(f"bessemer {arguments} -o json"))

    def unit(self, service: str, key: str = "ActiveState") -> str:
        return self.shell(f"systemctl show --value --property={key} bessemer-{service}").strip()

    def path(self, path: str) -> Path:
        return self._root / path.lstrip("/")

    def etc(self, name: str) -> Path:
        return self.path("/etc/bessemer") / name

    def receive(self, file: Path, name: str = "") -> None:
        """Copies a file to /root, as scp would."""
        shutil.copy(file, self.path("/root") / name)

    def tls(self, identity: str = "") -> ssl.SSLContext:
        """Returns a client context that trusts what the host trusts now."""
        context = ssl.create_default_context(cafile=self.etc("ca.pem"))
        if identity:
            context.load_cert_chain(self.etc(f"{identity}.pem"), self.etc(f"{identity}-key.pem"))
        return context

    def save_logs(self) -> None:
        with (self._logs / f"{self}.journal").open("w") as file:
            subprocess.run(["journalctl", f"--directory={self.path('/var/log/journal')}", "--all"], stdout=file)
        if self.etc("").exists():
            shutil.copytree(self.etc(""), self._logs / f"{self}.etc")
