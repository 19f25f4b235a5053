"""A user deploys Debian to a virtual server, and logs in."""

import subprocess
import time
import uuid
from pathlib import Path

from tests.testbed.checks import Failure, check, wait_until
from tests.testbed.processes import output, run
from tests.testbed.redfish import Json
from tests.testbed.vm.disks import GIB, image_options
from tests.testbed.vm.qemu import BOOT_DISK, BOOT_SECONDS
from tests.testbed.vm.server import GUEST, NODE, Server, driver_options

from . import images
from .recorder import KERNEL_LINE, Line, Recorder

BOOT_ID = "/proc/sys/kernel/random/boot_id"
RUNS = "/var/lib/user-data-runs"
USER_DATA_LINE = "the user data has run"
USER_DATA = f"""#cloud-config
runcmd:
  - cat {BOOT_ID} >>{RUNS}
  - sync
  - echo {USER_DATA_LINE} >/dev/console
"""


def deploy_options(image: Path) -> list[str]:
    return [*image_options(image), "--ssh-key=key.pub", "--user-data=user-data"]


class Deployment:
    """Starts the server, and leaves its node `available` with a running agent."""

    def __init__(self, server: Server, *options: str, firmware: str = "uefi", conductors: int = 1) -> None:
        """`options` are for `node create`."""
        server.start(firmware, conductors=conductors, cache={"file_roots": [str(images.CACHE)]})
        server.machine.add_disk("SYSTEM", 4 * GIB, BOOT_DISK)
        self.server, self.cluster, self.recorder = server, server.cluster, Recorder(server)
        # The time and the operation of the latest order to deploy.
        self.ordered_at, self.operation = 0.0, ""
        run("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", self.cluster.dir / "key")
        self.cluster.write("user-data", USER_DATA)
        server.enroll(*options, bmc=driver_options("redfish", address=self.recorder.bmc.url))
        server.order("provide")

    def verb(self, name: str, *options: str) -> str:
        return self.cluster.cli("node", name, NODE, *options)

    def order(self, verb: str, *options: str) -> None:
        self.ordered_at, self.operation = time.time(), str(uuid.uuid4())
        self.verb(verb, *options, f"--command-id={self.operation}")

    def wait_for_operation(self) -> None:
        """Waits until the order has succeeded."""
        self.cluster.cli("operation", "show", self.operation, "--wait", f"--timeout={BOOT_SECONDS}s")

    def steps(self) -> list[Json]:
        return list(self.server.status()["plan"]["steps"])

    def expect(self, pattern: str, since: float | None = None) -> Line:
        """Waits for a line on the console, by default since the order."""
        start = since or self.ordered_at
        wait_until(lambda: self.recorder.lines(pattern, start), f"`{pattern}` on the console", BOOT_SECONDS)
        return self.recorder.lines(pattern, start)[0]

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
        words = ["timeout", "120", "ssh", "-F", "none", "-i", "key", *options, f"debian@{GUEST}", command]
        return self.cluster.run("/usr/bin/env", *words)
