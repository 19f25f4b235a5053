"""Three hosts on both networks, BMCs on one, and agents on the other."""

import hashlib
import re
import subprocess
import tempfile
import uuid
from itertools import count
from pathlib import Path
from typing import Any

from tests.cluster.model.disks import GIB, MIB, Disk, image
from tests.testbed import web
from tests.testbed.checks import check
from tests.testbed.cluster import Cluster
from tests.testbed.processes import Process, kill, output
from tests.testbed.redfish import Bmc, Json, System

from .network import BMCS, MACHINES, Namespace, create_bridges
from .outside import ORIGIN, REMOTE, Outside

WAIT = "--wait", "--timeout=120"
# Nodes and images are assigned by hash. This many miss one of three hosts once in a million runs.
MAX_DRAWS = 40


class Host(Namespace):
    def __init__(self, cluster: Cluster, number: int) -> None:
        super().__init__(cluster, 4 + number, MACHINES, BMCS)
        self.name = f"host-{number}"
        self.address, self.bmc_address = self.addresses[MACHINES], self.addresses[BMCS]
        self.dir = cluster.dir / self.name
        self.api = {"BESSEMER_API": f"https://{self.address}:6385", "BESSEMER_CA_FILE": f"{self.dir}/etc/ca.pem"}
        admin = f"{self.dir}/etc/admin"
        self.admin = self.api | {"BESSEMER_CERTIFICATE_FILE": f"{admin}.pem", "BESSEMER_KEY_FILE": f"{admin}-key.pem"}


class Machine(System):
    """Its BMC fetches the virtual CD, and its agent knows only what that holds."""

    def __init__(self, site: "SegmentedSite", number: int) -> None:
        super().__init__("Legacy")
        self.name, self.mac, self.uuid = f"machine-{number}", f"52:54:00:00:00:{number:02x}", str(uuid.uuid4())
        self.disk = Disk(site.cluster.dir, self.name, 8 * GIB)
        self.fetched: list[str] = []
        self._site = site
        self._agent: Process | None = None
        with site.bmcs.entered():
            self.bmc = Bmc(site.cluster, self, host=site.bmcs.addresses[BMCS])

    def properties(self) -> Json:
        return {"UUID": self.uuid}

    def power_off(self) -> None:
        super().power_off()
        if self._agent:
            kill(self._agent)

    def power_on(self) -> None:
        if self.is_on():
            return
        super().power_on()
        if self.boot["Target"] == "Cd" and self.boot["Enabled"] != "Disabled" and (url := self.media["CD"]):
            # This is a thread of the BMC, and so in its namespace.
            iso = web.request("GET", url).body
            self.fetched.append(url)
            self._start_agent(dict(re.findall(r"(api_urls|ca_sha256|token) ([!-~]+)", iso.decode("latin-1"))))

    def _start_agent(self, settings: dict[str, str]) -> None:
        cluster = self._site.cluster
        state = Path(tempfile.mkdtemp(dir=cluster.dir))
        (state / "boot-token").write_text(settings["token"])
        self.disk.attach(state / "sda")
        options = [f"--state-dir={state}", f"--steps-dir={state}/steps", f"--disk={state}/sda"]
        options += [f"--mac={self.mac}", f"--system-uuid={self.uuid}"]
        env = {"BESSEMER_API_URLS": settings["api_urls"], "BESSEMER_CA_SHA256": settings["ca_sha256"]}
        with self._site.agents.entered():
            self._agent = cluster.spawn(self.name, [cluster.programs / "bessemer-agent", *options], env)


class SegmentedSite:
    """Only `bessemer init` and the host managers write its files."""

    def __init__(self, cluster: Cluster) -> None:
        create_bridges(cluster)
        self.cluster = cluster
        self.hosts = [Host(cluster, number) for number in (1, 2, 3)]
        self.bmcs, self.agents = Namespace(cluster, 100, BMCS), Namespace(cluster, 100, MACHINES)
        # A manageable machine for each host's conductor.
        self.machines: dict[Host, Machine] = {}
        self._numbers = count(1)
        # `init` creates the hosts' authority, so the cluster's own is a foreign one.
        cluster.cli("pki", "issue", "image-cache", "provider", "--dir=pki", "--host", REMOTE)
        self.outside = Outside(cluster, cluster.dir / "pki/image-cache-provider")
        cluster.client_env = self.hosts[0].admin
        self._write_ramdisk()

    def add(self, host: Host) -> None:
        options = [f"--address={host.address}", f"--bmc-address={host.bmc_address}", f"--dir={host.dir}"]
        if host is self.hosts[0]:
            options.append("--nats=off")
        else:
            options.append(f"--join={self.cluster.cli('host', 'join-token').strip()}")
        with host.entered():
            output(
                self.cluster.run(
                    "bessemer", "init", *options, f"--ramdisk-dir={self.cluster.dir}/ramdisk", "--no-start"
                )
            )
        self.start_hosts(host)

    def start_hosts(self, *hosts: Host) -> None:
        for host in hosts:
            with host.entered():
                self.cluster.serve(host.name, [self.cluster.programs / "bessemer", "serve", "--dir", host.dir])
        names = {it.name for it in hosts}
        self.cluster.wait_until(lambda: all("ready" in self.cluster.log(it).splitlines() for it in names), "the hosts")
        self.cluster.wait_until(lambda: names <= self.online(), "their conductors")

    def online(self) -> set[str]:
        return {it["id"] for it in self.cluster.json("conductor", "list") if it.get("online")}

    def enroll(self) -> None:
        hosts = {it.name: it for it in self.hosts}
        for _ in range(MAX_DRAWS):
            machine = Machine(self, next(self._numbers))
            options = f"--port={machine.mac}", f"--driver-info=redfish_address={machine.bmc.url}"
            self.cluster.cli("node", "create", f"--name={machine.name}", "--driver=redfish", *options)
            self.machines.setdefault(hosts[self.status(machine)["conductor"]], machine)
            if len(self.machines) == len(hosts):
                self.cluster.cli("node", "manage", *(it.name for it in self.machines.values()), *WAIT)
                return
        check(False, f"only {[it.name for it in self.machines]} have nodes")

    def status(self, machine: Machine) -> Any:
        return self.cluster.json("node", "show", machine.name)["status"]

    def publish(self, base: str = ORIGIN) -> tuple[int, str, str]:
        """Returns the build, URL and checksum of an image that no cache has."""
        build = next(self._numbers)
        url = f"{base}/{build}.raw"
        self.outside.images[url.removeprefix("s3:/")] = content = image(build)
        return build, url, hashlib.sha256(content).hexdigest()

    def prepare(self, base: str) -> tuple[subprocess.CompletedProcess[str], set[str]]:
        """Prepares a new image. Returns the result, and the addresses that downloaded it."""
        _, url, checksum = self.publish(base)
        result = self.cluster.run(
            "bessemer", "image", "prepare", url, f"--checksum={checksum}", env=self.hosts[0].admin
        )
        return result, self.outside.clients.get(url.removeprefix("s3:/"), set())

    def accepts(self, host: Host, token: str) -> bool:
        result = self.cluster.run("bessemer", "node", "list", env=host.api | {"BESSEMER_TOKEN": token})
        # Any other status is a failure, not a refusal.
        check(result.returncode in (0, 2), f"{host.name}: {result.stderr}")
        return result.returncode == 0

    def _write_ramdisk(self) -> None:
        ramdisk = self.cluster.dir / "ramdisk"
        ramdisk.mkdir()
        # With `inputs`, the conductor takes it for a generic ramdisk, which needs the site's addresses.
        for name in "vmlinuz", "initramfs.zst", "cmdline", "inputs":
            (ramdisk / name).write_text("unused")
        # The conductor replaces this placeholder with a machine's settings and boot token.
        placeholder = b"# bessemer: the network of this machine".ljust(8192, b"\n")
        (ramdisk / "bessemer-ramdisk.iso").write_bytes(bytes(MIB) + placeholder)
