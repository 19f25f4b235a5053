"""A cluster with one virtual server, and a user who deploys to it and logs in."""

import hashlib
import json
import re
import subprocess
import time
import uuid
from pathlib import Path
from typing import Any

import images
from server import ADDRESS, HOST, KERNEL_LINE, MAC, Line, Server
from tests.testbed import web
from tests.testbed.checks import Failure, check, wait_until
from tests.testbed.cluster import CACHE, Cluster
from tests.testbed.processes import kill, output, run
from tests.testbed.vm.lab import Lab
from tests.testbed.vm.qemu import BOOT_SECONDS

NODE = "vm"
BOOT_ID = "/proc/sys/kernel/random/boot_id"
RUNS = "/var/lib/user-data-runs"
USER_DATA_LINE = "the user data has run"
USER_DATA = f"""#cloud-config
runcmd:
  - cat {BOOT_ID} >>{RUNS}
  - sync
  - echo {USER_DATA_LINE} >/dev/console
"""

Json = dict[str, Any]


class Site(Cluster):
    """Starts with an `available` node, whose agent is running."""

    def __init__(
        self,
        lab: Lab,
        ramdisk: Path,
        *options: str,
        firmware: str = "uefi",
        conductors: int = 1,
        ramdisk_arguments: str = "",
    ) -> None:
        """`options` are for `node create`. With `ramdisk_arguments`, the node boots by iPXE."""
        self.server = Server(lab, firmware)
        super().__init__(directory=lab.dir / "cluster", host=HOST, conductors=conductors)
        lab.enter_context(self)
        # Closing the cluster kills QEMU, which the server would take for a reboot.
        lab.callback(self.server.close)
        self.cli_seconds += BOOT_SECONDS
        # The time and the operation of the latest order to deploy.
        self.ordered_at, self.operation = 0.0, ""
        # On a busy host, only a killed conductor may lose its lease.
        self.start("api", conductor_lease_milliseconds=10_000)
        self.start(CACHE, file_roots=[str(images.CACHE)])
        for name in self.conductors:
            http = {"listen": self.address(f"{name}/http"), "ramdisk_dir": str(ramdisk), "insecure": True}
            self.start(name, http=http)
        run("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", self.dir / "key")
        self.write("user-data", USER_DATA)

        info = [f"address={self.server.bmc.url}", "username=test", "password=test"]
        options += tuple(f"--driver-info=redfish_{it}" for it in info)
        if ramdisk_arguments:
            options += ("--boot-interface=ipxe",)
            self.server.network_boot = lambda: self._network_boot(ramdisk, ramdisk_arguments)
        self.cli("node", "create", f"--name={NODE}", "--driver=redfish", f"--port={MAC}", *options)
        self.verb("manage", "--wait")
        self.verb("provide", "--wait")

    def verb(self, name: str, *options: str) -> str:
        return self.cli("node", name, NODE, *options)

    def image_options(self, image: Path) -> list[str]:
        with open(image, "rb") as file:
            return [f"--image=file://{image}", f"--checksum={hashlib.file_digest(file, 'sha256').hexdigest()}"]

    def deploy_options(self, image: Path) -> list[str]:
        return [*self.image_options(image), "--ssh-key=key.pub", "--user-data=user-data"]

    def order(self, verb: str, *options: str) -> None:
        self.ordered_at, self.operation = time.time(), str(uuid.uuid4())
        self.verb(verb, *options, f"--command-id={self.operation}")

    def status(self) -> Json:
        return dict(self.json("node", "show", NODE)["status"])

    def wait_for_operation(self) -> None:
        """Waits until the order has succeeded."""
        self.cli("operation", "show", self.operation, "--wait", f"--timeout={BOOT_SECONDS}s")

    def steps(self) -> list[Json]:
        return list(self.status()["plan"]["steps"])

    def events(self) -> list[Json]:
        """Returns the events of the whole history."""
        export = self.dir / "events.jsonl"
        export.unlink(missing_ok=True)
        self.cli("event", "export", export)
        return [it["record"]["event"] for it in map(json.loads, export.read_text().splitlines()) if "record" in it]

    def kill_owner(self) -> str:
        """Sends SIGKILL to the conductor that has claimed the node, and returns its name."""
        owner = str(self.status()["claim"]["conductor_id"])
        kill(self._servers.pop(owner))
        return owner

    def expect(self, pattern: str, since: float | None = None) -> Line:
        """Waits for a line on the console, by default since the order."""
        start = since or self.ordered_at
        wait_until(lambda: self.server.lines(pattern, start), f"`{pattern}` on the console", BOOT_SECONDS)
        return self.server.lines(pattern, start)[0]

    def log_in(self) -> float:
        """Waits for a deployed kernel and then for an SSH login, whose time it returns."""
        self.expect(KERNEL_LINE)
        deadline = time.monotonic() + BOOT_SECONDS
        while (result := self._ssh("true")).returncode:
            if time.monotonic() > deadline:
                raise Failure(f"no SSH login after {BOOT_SECONDS} s: {result.stderr}")
            time.sleep(0.5)
        return time.time()

    def wait_for_cloud_init(self) -> None:
        """Requires that cloud-init ends as `done`. It exits with 1 after an error, and 2 if degraded."""
        status = self.ssh("sudo cloud-init status --wait --long")
        check("status: done" in status.splitlines(), f"cloud-init is not done:\n{status}")

    def ssh(self, command: str) -> str:
        return output(self._ssh(command)).strip()

    def _ssh(self, command: str) -> subprocess.CompletedProcess[str]:
        settings = "BatchMode=yes IdentitiesOnly=yes StrictHostKeyChecking=no ConnectTimeout=20 LogLevel=error"
        options = [f"-o{it}" for it in (*settings.split(), "UserKnownHostsFile=/dev/null")]
        words = ["ssh", "-F", "none", "-i", "key", *options, f"debian@{ADDRESS}", command]
        return subprocess.run(
            words, cwd=self.dir, env=self.env, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=120
        )

    def _network_boot(self, ramdisk: Path, arguments: str) -> list[str]:
        """Boots the kernel directly, with the arguments of the conductor's iPXE script."""
        script = web.request("GET", f"http://{self.address(f'{self.conductors[0]}/http')}/v1/boot.ipxe?mac={MAC}")
        words = re.findall(r"initrd=initrd (.*) \|\|", script.body.decode())
        check(words, f"the iPXE script does not boot the ramdisk: {script.body!r}")
        files = ["-kernel", f"{ramdisk}/vmlinuz", "-initrd", f"{ramdisk}/initramfs.zst"]
        return [*files, "-append", " ".join([*words, arguments])]
