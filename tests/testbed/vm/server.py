"""A virtual server: a machine with a BMC, as the only node of a cluster."""

import json
import re
import subprocess
from collections.abc import Mapping, Sequence
from pathlib import Path

from .. import web
from ..checks import TIMEOUT, check
from ..cluster import CACHE, DEFAULTS, Cluster, Settings
from ..processes import run
from ..redfish import Bmc, CallbackSystem, Json
from .lab import Lab
from .qemu import BOOT_SECONDS, Machine, tap

NODE = "vm"
# The machine's card on the network `lan`, and the addresses of the test and of the machine there.
MAC, HOST, GUEST = "52:54:00:77:00:01", "10.77.0.1", "10.77.0.100"


def driver_options(driver: str, **info: object) -> list[str]:
    """Returns the options of `node create` for a BMC."""
    keys = {"username": "test", "password": "test"} | info
    return [f"--driver={driver}", *(f"--driver-info={driver}_{key}={value}" for key, value in keys.items())]


def _property_options(properties: Mapping[str, object]) -> list[str]:
    return [f"--property={key}={json.dumps(value)}" for key, value in properties.items()]


class Server:
    """Call `start`, give `machine` its hardware, and then call `enroll` and `order`."""

    def __init__(self, lab: Lab, ramdisk: Path | None) -> None:
        self.lab, self.machine, self._ramdisk = lab, Machine(lab), ramdisk
        self.order_seconds = 2 * BOOT_SECONDS
        # Options of `node create`, in addition to those of `enroll`.
        self.node_options: list[str] = []
        # Further kernel arguments and files for each network boot.
        self.kernel_arguments: list[str] = []
        self.files: dict[str, bytes] = {}

    @property
    def ramdisk(self) -> Path:
        assert self._ramdisk, "this server has no ramdisk"
        return self._ramdisk

    def connect(self, *, has_dhcp: bool = True) -> None:
        """Gives the machine its card on the network `lan`."""
        self.machine.cards = tap(self.lab, "lan", MAC, f"{HOST}/24")
        if has_dhcp:
            # The ramdisk and a deployed system send different client identifiers.
            self.lab.dhcp(f"dhcp-range={GUEST},{GUEST}", f"dhcp-host={MAC},id:*,{GUEST}")

    def start(
        self,
        firmware: str = "bios",
        *,
        has_dhcp: bool = True,
        host: str = HOST,
        members: int = 1,
        conductors: int = 1,
        cache: Settings = DEFAULTS,
        conductor: Settings = DEFAULTS,
    ) -> None:
        """Connects the machine unless it has a card, and starts a cluster that serves the ramdisk."""
        self.machine.firmware = firmware
        if not self.machine.cards:
            self.connect(has_dhcp=has_dhcp)
        cluster = Cluster(directory=self.lab.dir / "cluster", host=host, members=members, conductors=conductors)
        self.cluster = self.lab.enter_context(cluster)
        cluster.cli_seconds = TIMEOUT + self.order_seconds
        for name in cluster.members:
            # On a busy host, only a killed conductor may lose its lease.
            cluster.start(name, conductor_lease_milliseconds=10_000)
        cluster.start(CACHE, {}, **cache)
        files = {"ramdisk_dir": str(self._ramdisk)} if self._ramdisk else {}
        for name in cluster.conductors:
            http = {"listen": cluster.address(f"{name}/http"), "insecure": True, **files}
            cluster.start(name, {}, http=http, **conductor)
        # The address of the first conductor's boot files.
        self.http = cluster.address(f"{cluster.conductors[0]}/http")

    def enroll(self, *options: str, bmc: Sequence[str] = (), has_port: bool = True, **properties: object) -> None:
        """Makes the node manageable. `bmc` is from `driver_options`; by default, the testbed's BMC calls `boot`."""
        if not self.machine.is_running():
            self.machine.check_hardware()
        if not bmc:
            mode = "Legacy" if self.machine.firmware == "bios" else "UEFI"
            system = CallbackSystem(self.boot, self.machine.power_off, mode)
            bmc = driver_options("redfish", address=Bmc(self.lab, system).url)
        options += (*bmc, *self.node_options, *_property_options(properties), *([f"--port={MAC}"] if has_port else []))
        self.cluster.cli("node", "create", f"--name={NODE}", *options)
        self.order("manage")

    def configure(self, *options: str, **properties: object) -> None:
        self.cluster.cli("node", "set", NODE, *options, *_property_options(properties))

    def order(self, verb: str, *arguments: str, status: int = 0) -> None:
        """Runs a verb of `bessemer node` to its end."""
        waiting = "--wait", f"--timeout={self.order_seconds}s"
        self.cluster.cli("node", *verb.split(), NODE, *arguments, *waiting, status=status)

    def clean(self, *steps: str) -> None:
        self.order("clean", *(f"--clean-step={it}" for it in steps))

    def fail(self, verb: str, *arguments: str, saying: Sequence[str] = ()) -> str:
        """Gives an order that must fail, with all of these words in the node's error. Returns the error."""
        self.order(verb, *arguments, status=1)
        error = str(self.status().get("last_error", ""))
        check(all(it in error for it in saying), f"expected {saying} in the error: {error}")
        return error

    def status(self) -> Json:
        return dict(self.cluster.json("node", "show", NODE)["status"])

    def history(self) -> list[Json]:
        """Returns the exported entries of the cluster's history, of which the first has revision 1."""
        export = self.lab.dir / "events.jsonl"
        export.unlink(missing_ok=True)
        self.cluster.cli("event", "export", export)
        return [it for it in map(json.loads, export.read_text().splitlines()) if "record" in it]

    def events(self) -> list[Json]:
        return [it["record"]["event"] for it in self.history()]

    def boot(self, target: str, url: str) -> None:
        """As `Machine.boot`, but replaces iPXE with a direct boot of the kernel, which is faster."""
        if target != "Pxe":
            self.machine.boot(target, url)
        elif words := self.ipxe_arguments():
            self.machine.power_on(*self.direct_boot(words + self.kernel_arguments, self.files))
        else:
            self.machine.power_on()

    def ipxe_arguments(self) -> list[str]:
        """Returns the kernel arguments in the machine's iPXE script, or none if that boots no ramdisk."""
        script = web.request("GET", f"http://{self.http}/v1/boot.ipxe?mac={MAC}").body.decode()
        return re.findall(r"initrd=initrd (.*) \|\|", script)

    def direct_boot(self, words: Sequence[str], files: Mapping[str, bytes]) -> list[str]:
        """Returns QEMU's arguments that boot the ramdisk, with more files in its root directory."""
        # The host unpacks it, to save an emulated processor the time.
        archive = self.lab.dir / "initramfs"
        run("zstd", "--quiet", "--decompress", "--force", self.ramdisk / "initramfs.zst", "-o", archive)
        for name, content in files.items():
            (self.lab.dir / name).write_bytes(content)
            (self.lab.dir / name).chmod(0o755)
        with open(archive, "ab") as file:
            names = "\n".join(files).encode()
            subprocess.run(["cpio", "--quiet", "-oH", "newc"], input=names, stdout=file, cwd=self.lab.dir, check=True)
        return ["-kernel", f"{self.ramdisk}/vmlinuz", "-initrd", str(archive), "-append", " ".join(words)]
