"""What the scenarios run on: a network namespace, a cluster with TLS, DHCP servers and QEMU machines."""

import ctypes
import json
import os
import re
import shutil
import ssl
import subprocess
import time
import urllib.request
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path

CLONE_NEWNET = 0x40000000
BOOT_SECONDS = 300
# The machine's first card, and the test's address on its network.
MAC = "52:54:00:77:00:01"
HOST = "10.77.0.1"

# The machine type, and the firmware's code and variables.
FIRMWARE = {
    "bios": ("q35", "", ""),
    "secure-boot": ("q35,smm=on", "/usr/share/OVMF/OVMF_CODE_4M.ms.fd", "/usr/share/OVMF/OVMF_VARS_4M.ms.fd"),
    "arm64": ("virt", "/usr/share/AAVMF/AAVMF_CODE.fd", "/usr/share/AAVMF/AAVMF_VARS.fd"),
    "arm64-secure-boot": ("virt", "/usr/share/AAVMF/AAVMF_CODE.fd", "/usr/share/AAVMF/AAVMF_VARS.ms.fd"),
}


class Failed(Exception):
    """A scenario's expectation was not met."""


def check(condition: object, message: str) -> None:
    if not condition:
        raise Failed(message)


def run(*command: str | Path, env: dict[str, str] | None = None) -> str:
    result = subprocess.run(command, capture_output=True, text=True, env=env)
    check(result.returncode == 0, f"{' '.join(map(str, command))} failed:\n{result.stdout}{result.stderr}")
    return result.stdout


def wait_for(what: str, condition: Callable[[], object], seconds: int) -> None:
    deadline = time.monotonic() + seconds
    while not condition():
        check(time.monotonic() < deadline, f"waited {seconds} s in vain for {what}")
        time.sleep(0.3)


def program(name: str) -> Path:
    return Path(os.environ["BESSEMER_BIN"]).resolve() / name


def download(url: str, path: Path) -> Path:
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(url) as response:
        path.write_bytes(response.read())
    return path


@contextmanager
def own_network() -> Iterator[None]:
    """Moves this thread, and the threads and processes that it starts, into an empty network namespace."""
    libc = ctypes.CDLL(None, use_errno=True)
    with open("/proc/thread-self/ns/net") as outside:
        check(libc.unshare(CLONE_NEWNET) == 0, f"cannot create a network namespace: errno {ctypes.get_errno()}")
        try:
            run("ip", "link", "set", "lo", "up")
            yield
        finally:
            check(libc.setns(outside.fileno(), CLONE_NEWNET) == 0, "cannot return to the host's network")


def end(process: subprocess.Popen[bytes]) -> None:
    process.kill()
    process.wait()


class Lab(ExitStack):
    """Owns a scenario's network namespace and processes. Their logs are in `home`."""

    def __init__(self, home: Path) -> None:
        super().__init__()
        self.home = home
        self.http_url = ""
        self._client: dict[str, str] = {}
        self.enter_context(own_network())

    def start(self, name: str, *command: str | Path, fds: Sequence[int] = ()) -> subprocess.Popen[bytes]:
        with open(self.home / f"{name}.log", "ab") as log:
            process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, pass_fds=fds)
        self.callback(end, process)
        return process

    def tap(self, name: str, mac: str, *addresses: str) -> list[str]:
        """Creates a network with the test's addresses, and returns QEMU's arguments for a card on it."""
        run("ip", "tuntap", "add", "dev", name, "mode", "tap")
        self.configure(name, *addresses)
        return card(name, f"tap,ifname={name},script=no,downscript=no", mac)

    def configure(self, link: str, *addresses: str) -> None:
        for address in addresses:
            run("ip", "address", "add", address, "dev", link, *(["nodad"] if ":" in address else []))
        run("ip", "link", "set", "dev", link, "up")

    def dhcp(self, *options: str) -> None:
        common = ["--no-daemon", "--conf-file=/dev/null", "--port=0", "--no-ping", "--log-dhcp", "--leasefile-ro"]
        self.start("dnsmasq", "dnsmasq", *common, *(f"--{option}" for option in options))

    def cluster(self, host: str, ramdisk: Path, images: Path | None = None) -> None:
        """Starts a member, a conductor and an image cache on `host`, with certificates that have just been issued."""
        pki = self.home / "pki"
        run(program("bessemer"), "pki", "init", "--dir", pki)
        run(program("bessemer"), "pki", "issue", "admin", "test", "--dir", pki)
        at = f"[{host}]" if ":" in host else host
        self.http_url = f"http://{at}:6387"
        caches = f'image_caches = ["https://{at}:6390"]'
        configs = {
            "api": f"""
                member_id = 1
                data_dir = "{self.home}/api"
                listen = "{at}:6385"
                rest_listen = "{at}:6380"
                {caches}
                members = [{{ id = 1, address = "{at}:6385" }}]""",
            "image-cache": f"""
                data_dir = "{self.home}/image-cache"
                grpc_listen = "{at}:6390"
                http_listen = "{at}:6391"
                file_roots = ["{images or self.home}"]""",
            "conductor": f"""
                id = "1"
                api_urls = ["https://{at}:6385"]
                {caches}
                listen = "{at}:6386"
                http = {{ listen = "{at}:6387", ramdisk_dir = "{ramdisk}", insecure = true }}""",
        }
        for service, config in configs.items():
            role = "member" if service == "api" else service
            run(program("bessemer"), "pki", "issue", role, "1", "--dir", pki, "--host", host)
            path = self.home / f"{service}.toml"
            path.write_text(f"""{config}
                [tls]
                certificate_file = "{pki}/{role}-1.pem"
                key_file = "{pki}/{role}-1-key.pem"
                ca_file = "{pki}/ca.pem"
                """)
            self.start(service, program(f"bessemer-{service}"), "--config", path)
        self._client = {
            "BESSEMER_API": f"https://{at}:6385",
            "BESSEMER_CA_FILE": f"{pki}/ca.pem",
            "BESSEMER_CERTIFICATE_FILE": f"{pki}/admin-test.pem",
            "BESSEMER_KEY_FILE": f"{pki}/admin-test-key.pem",
        }
        probe = [str(program("bessemer")), "node", "list"]
        wait_for("the cluster", lambda: not subprocess.run(probe, capture_output=True, env=self._client).returncode, 60)

    def node(self, *arguments: str) -> str:
        return run(program("bessemer"), "node", *arguments, env=self._client)

    def set_by_rest(self, field: str, value: str) -> None:
        """Sets a field of node `vm` to a value that only Ironic's API accepts."""
        context = ssl.create_default_context(cafile=self._client["BESSEMER_CA_FILE"])
        context.load_cert_chain(self._client["BESSEMER_CERTIFICATE_FILE"], self._client["BESSEMER_KEY_FILE"])
        request = urllib.request.Request(
            self._client["BESSEMER_API"].removesuffix("6385") + "6380/v1/nodes/vm",
            json.dumps([{"op": "replace", "path": f"/{field}", "value": value}]).encode(),
            {"Content-Type": "application/json", "X-OpenStack-Ironic-API-Version": "latest"},
            method="PATCH",
        )
        https = urllib.request.HTTPSHandler(context=context)
        urllib.request.build_opener(urllib.request.ProxyHandler({}), https).open(request).close()

    def verb(self, verb: str, *arguments: str) -> None:
        self.node(verb, "vm", *arguments, "--wait", "--timeout", f"{BOOT_SECONDS}s")

    def enroll(self, bmc_url: str, *options: str) -> None:
        """Makes node `vm` manageable."""
        info = [f"redfish_address={bmc_url}", "redfish_username=test", "redfish_password=test"]
        info_options = [f"--driver-info={it}" for it in info]
        self.node("create", "--name=vm", "--driver=redfish", f"--port={MAC}", *info_options, *options)
        self.verb("manage")


def card(name: str, backend: str, mac: str) -> list[str]:
    # A bond in mode 802.3ad uses only cards that report their speed.
    device = f"virtio-net-pci,id={name}-card,netdev={name},mac={mac},romfile=,speed=1000,duplex=full"
    return ["-netdev", f"{backend},id={name}", "-device", device]


def cd(iso: Path) -> list[str]:
    drive = f"if=none,id=cd,media=cdrom,readonly=on,format=raw,file={iso}"
    return ["-device", "virtio-scsi-pci", "-drive", drive, "-device", "scsi-cd,drive=cd,bootindex=0"]


def usb_stick(image: Path) -> list[str]:
    drive = f"if=none,id=stick,readonly=on,format=raw,file={image}"
    return ["-device", "qemu-xhci", "-drive", drive, "-device", "usb-storage,drive=stick,bootindex=0"]


class Machine:
    """A virtual machine with one disk. Its console is cleared at each power-on."""

    def __init__(self, lab: Lab, firmware: str, hardware: Sequence[str] = (), fds: Sequence[int] = ()) -> None:
        self._lab, self._fds = lab, fds
        self._process: subprocess.Popen[bytes] | None = None
        self._console = lab.home / "console.log"
        disk = lab.home / "disk.raw"
        with open(disk, "wb") as file:
            file.truncate(1 << 30)
        machine, code, variables = FIRMWARE[firmware]
        self._command = [
            *(["qemu-system-aarch64", "-cpu", "cortex-a57"] if machine == "virt" else ["qemu-system-x86_64"]),
            *f"-nodefaults -display none -machine {machine},accel=tcg -m 1536 -device virtio-rng-pci".split(),
            *["-serial", f"file:{self._console}", "-drive", f"if=none,id=disk,format=raw,cache=unsafe,file={disk}"],
            *["-device", "virtio-blk-pci,drive=disk,bootindex=1", *hardware],
        ]
        if code:
            copy = shutil.copy(variables, lab.home / "variables.fd")
            self._command += ["-drive", f"if=pflash,format=raw,readonly=on,file={code}"]
            self._command += ["-drive", f"if=pflash,format=raw,file={copy}"]
        if firmware == "secure-boot":
            self._command += ["-global", "driver=cfi.pflash01,property=secure,value=on"]

    def power_on(self, *arguments: str) -> None:
        self.power_off()
        self._console.write_bytes(b"")
        self._process = self._lab.start("qemu", *self._command, *arguments, fds=self._fds)

    def power_off(self) -> None:
        if self._process:
            end(self._process)

    def console(self) -> str:
        return self._console.read_text(errors="replace")

    def expect(self, pattern: str, seconds: int = BOOT_SECONDS) -> None:
        """Waits until the console matches a regular expression."""
        wait_for(f"`{pattern}` on the console", lambda: re.search(pattern, self.console()), seconds)
