"""A network namespace for virtual machines, their DHCP servers and their cluster."""

import ctypes
import os
import sys
from pathlib import Path

from .. import tools, web
from ..checks import check
from ..cluster import REPOSITORY
from ..processes import Processes, run

CLONE_NEWNET = 0x40000000
NEEDS = (
    *("qemu-system-x86_64:qemu-system-x86", "qemu-img:qemu-utils", "/usr/share/OVMF/OVMF_VARS_4M.ms.fd:ovmf"),
    *("dnsmasq:dnsmasq-base", "ip:iproute2", "sfdisk:fdisk", "sgdisk:gdisk", "mke2fs:e2fsprogs", "ssh:openssh-client"),
)


class Lab(Processes):
    """Moves this thread, and all that it starts, into an empty network namespace until closed."""

    def __init__(self, directory: Path | None = None) -> None:
        check(os.geteuid() == 0, "a lab needs root, because it creates a network namespace and tap devices")
        tools.packages(*NEEDS)
        super().__init__(directory)
        libc = ctypes.CDLL(None, use_errno=True)
        outside = self.enter_context(open("/proc/thread-self/ns/net")).fileno()
        check(libc.unshare(CLONE_NEWNET) == 0, f"cannot create a network namespace: errno {ctypes.get_errno()}")
        self.callback(lambda: check(libc.setns(outside, CLONE_NEWNET) == 0, "cannot leave the network namespace"))
        self.configure("lo")

    def configure(self, link: str, *addresses: str) -> None:
        for address in addresses:
            run("ip", "address", "add", address, "dev", link, *(["nodad"] if ":" in address else []))
        run("ip", "link", "set", "dev", link, "up")

    def dhcp(self, *options: str) -> None:
        common = ["--no-daemon", "--conf-file=/dev/null", "--port=0", "--no-ping", "--log-dhcp", "--leasefile-ro"]
        self.serve("dnsmasq", ["dnsmasq", *common, *(f"--{option}" for option in options)])
        self.wait_until(lambda: "IP range" in self.log("dnsmasq"), "dnsmasq to start")

    def dhcp_as_shipped(self, conductor: str, *options: str) -> None:
        """Serves network boot on 10.77.0.0/24 with the example configuration. It needs the package ipxe."""
        example = (REPOSITORY / "deploy/network-boot/dnsmasq.conf").read_text()
        for old, new in ("10.0.0.5:6387", conductor), ("10.0.7.", "10.77.0."), ("/srv/tftp", "/usr/lib/ipxe"):
            check(old in example, f"the example configuration has no `{old}`")
            example = example.replace(old, new)
        for option in options:
            check(f"#   {option}\n" in example, f"the example configuration does not suggest `{option}`")
        self.dhcp(*(it for it in example.splitlines() if it and not it.startswith(("#", "port="))), *options)

    def serve_files(self, directory: Path, host: str) -> str:
        """Starts a web server, and returns its URL."""
        port = web.reserve_port(self, host)
        self.serve(f"web-{port}", [sys.executable, "-m", "http.server", "-b", host, "-d", directory, str(port)])
        self.wait_until(lambda: web.is_listening(port, host), "the web server to listen")
        return f"http://{host}:{port}"

    def download(self, url: str) -> Path:
        """Fetches the ISO of a virtual CD."""
        response = web.request("GET", url)
        check(response.status == 200, f"GET {url}: status {response.status}")
        (self.dir / "cd.iso").write_bytes(response.body)
        return self.dir / "cd.iso"
