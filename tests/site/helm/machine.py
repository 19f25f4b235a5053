"""A simulated machine outside Kubernetes, which knows only what its boot script contains."""

import hashlib
import os
import re
import sys
import tempfile
import threading
from pathlib import Path
from urllib.parse import urljoin

from tests.testbed.checks import check
from tests.testbed.processes import Process, Processes, kill, run
from tests.testbed.redfish import SYSTEM, Bmc, CallbackSystem

from .images import VERSION, program
from .network import ON_MACHINE, SERVERS
from .release import Release

MAC = "52:54:00:00:00:01"
NAME = "metal3~host"
NODE = f"nodes/{NAME}"
BMC_PASSWORD = "password-of-the-bmc"
SAMPLE = Path("/run/www/sample.qcow2")
SAMPLE_URL = f"http://{SERVERS}:8000/{SAMPLE.name}"


def serve_sample(processes: Processes) -> None:
    SAMPLE.parent.mkdir()
    run(program("bessemer"), "image", "sample", SAMPLE)
    run("qemu-img", "convert", SAMPLE, SAMPLE.with_suffix(".raw"))
    processes.serve("www", [sys.executable, "-m", "http.server", "--bind", SERVERS, "--directory", SAMPLE.parent])


def sample_digest() -> str:
    return hashlib.sha256(SAMPLE.read_bytes()).hexdigest()


def download(url: str, *options: str) -> str:
    return run(*ON_MACHINE, "curl", "-fsS", "--max-time", "60", *options, url)


class Machine:
    def __init__(self, release: Release, boot_url: str) -> None:
        # The version of the ramdisk's agent.
        self.version = VERSION
        self._release, self._boot_url = release, boot_url
        self._disk = release.processes.dir / "disk"
        self._agent: Process | None = None
        self._is_booting = threading.Event()
        self._bmc = Bmc(release.processes, CallbackSystem(self._power_on, self._power_off, "UEFI"), host=SERVERS)

    def enroll(self) -> None:
        rest = self._release.rest
        self._release.wait(lambda: rest("GET", "drivers")["drivers"], "a driver, which the operator waits for")
        node = {
            "name": NAME,
            "driver": "redfish",
            "boot_interface": "ipxe",
            "properties": {"capabilities": "boot_mode:uefi", "skip_boot_check": True},
            "automated_clean": False,
            "driver_info": {
                "redfish_address": self._bmc.url,
                "redfish_system_id": SYSTEM,
                "redfish_username": "admin",
                "redfish_password": BMC_PASSWORD,
            },
        }
        rest("POST", "ports", {"node_uuid": rest("POST", "nodes", node)["uuid"], "address": MAC})
        self._provision("manage", "manageable")
        self._provision("provide", "available")

    def deploy(self, verb: str = "active") -> None:
        self._disk.write_bytes(b"")
        os.truncate(self._disk, 8 << 30)
        info = {"image_source": SAMPLE_URL, "image_os_hash_algo": "sha256", "image_os_hash_value": sample_digest()}
        self._release.rest("PATCH", NODE, [{"op": "add", "path": "/instance_info", "value": info}])
        self._provision(verb, "active", configdrive={"meta_data": {"name": "host"}})
        # The sample's partition. The partition tables change for the config drive.
        run("cmp", "--ignore-initial=1M", "--bytes=254M", self._disk, SAMPLE.with_suffix(".raw"))

    def operation_log(self) -> list[str]:
        """Returns the conductor's lines in the log of the latest operation."""
        return self._release.cli("node", "logs", NAME, "--source", "conductor").splitlines()

    def check_operation_log(self, earlier: list[str]) -> None:
        check(any("write_image" in line for line in earlier), f"the log has no deployment: {earlier}")
        self._release.wait(lambda: set(earlier) <= set(self.operation_log()), "the operation's earlier log")

    def _provision(self, verb: str, state: str, **more: object) -> None:
        def has_ended() -> bool:
            if self._is_booting.is_set():
                self._boot()
            node = self._release.rest("GET", NODE)
            return not node["target_provision_state"] or "failed" in node["provision_state"]

        self._release.rest("PUT", f"{NODE}/states/provision", {"target": verb, **more})
        self._release.wait(has_ended, f"the state {state}")
        node = self._release.rest("GET", NODE)
        check(node["provision_state"] == state, f"{node['provision_state']}: {node['last_error']}")

    def _boot(self) -> None:
        script = download(f"{self._boot_url}?mac={MAC}")
        settings = dict(re.findall(r"bessemer\.(\w+)=(\S+)", script))
        files = re.findall(r"\S*/(?:vmlinuz|initramfs\.zst)", script)
        check(settings and len(files) == 2, f"the script boots no ramdisk:\n{script}")
        for file in files:
            download(urljoin(self._boot_url, file), "--output", os.devnull)
        options = [f"--mac={MAC}", f"--disk={self._disk}", f"--state-dir={tempfile.mkdtemp(dir='/run')}"]
        env = {f"BESSEMER_{key.upper()}": value for key, value in settings.items()}
        self._is_booting.clear()
        command = [*ON_MACHINE, str(program("bessemer-agent", self.version)), *options]
        self._agent = self._release.processes.spawn("agent", command, env)

    def _power_on(self, target: str, _image: str) -> None:
        if target == "Pxe":
            self._is_booting.set()

    def _power_off(self) -> None:
        self._is_booting.clear()
        if self._agent:
            kill(self._agent)
