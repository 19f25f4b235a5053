"""A network namespace for virtual machines, their DHCP servers and their cluster."""

import ctypes
from pathlib import Path

from ..checks import check
from ..processes import Processes, run

CLONE_NEWNET = 0x40000000


class Lab(Processes):
    """Moves this thread, and all that it starts, into an empty network namespace until closed."""

    def __init__(self, directory: Path | None = None) -> None:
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

    def disk(self, size: int) -> Path:
        """Creates an empty disk for the lab's machine."""
        with open(self.dir / "disk.raw", "wb") as file:
            file.truncate(size)
        return Path(file.name)
