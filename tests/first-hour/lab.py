"""The site that a new user already has: a network with DHCP, and a UEFI machine with a Redfish BMC.

It changes the network and the mounts of the calling process, which must therefore have namespaces of its own.
"""

import hashlib
import socket
import ssl
import subprocess
import time
from collections.abc import Callable, Mapping
from ipaddress import IPv4Address
from pathlib import Path
from string import Template

HOST_ADDRESS = "10.0.7.5"
BMC_ADDRESS = "10.0.7.1"
BMC_USERNAME = "admin"
BMC_PASSWORD = "first-hour-bmc-password"
MAC_ADDRESS = "52:54:00:12:34:56"
DHCP_FIRST, DHCP_LAST = IPv4Address("10.0.7.100"), IPv4Address("10.0.7.250")

BRIDGE = "machines"
DISK_BYTES = 2 << 30
START_SECONDS = 120

# No separate user, cgroups, security module or log daemon: the test may run in a container.
QEMU_CONF = """\
user = "root"
group = "root"
dynamic_ownership = 0
remember_owner = 0
cgroup_controllers = []
security_driver = "none"
namespaces = []
stdio_handler = "file"
"""


class Failure(Exception):
    """A check that did not hold, or a command that failed."""


def check(condition: bool, problem: str) -> None:
    if not condition:
        raise Failure(problem)


def run(*command: str | Path) -> str:
    """Runs a tool and returns its standard output."""
    result = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=300)
    check(result.returncode == 0, f"{command[0]} exited with {result.returncode}: {result.stderr.strip()}")
    return result.stdout


class Server:
    """A background process whose output goes to a log file."""

    def __init__(self, log: Path, *command: str | Path, env: Mapping[str, str] | None = None) -> None:
        self.log = log
        with log.open("wb") as output:
            self.process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=output, stderr=output, env=env)

    def lines(self) -> list[str]:
        return self.log.read_text(errors="replace").splitlines()

    def wait_until(self, is_ready: Callable[[], bool]) -> None:
        deadline = time.monotonic() + START_SECONDS
        while not is_ready():
            status = self.process.poll()
            if status is not None or time.monotonic() > deadline:
                problem = f"is not ready after {START_SECONDS} s" if status is None else f"exited with {status}"
                raise Failure("\n".join([f"{self.log.stem} {problem}:", *self.lines()[-20:]]))
            time.sleep(0.2)


def is_listening(address: str, port: int) -> bool:
    with socket.socket() as connection:
        return connection.connect_ex((address, port)) == 0


class Lab:
    """Starts the site, with the machine powered off. Its processes end with the PID namespace."""

    def __init__(self, directory: Path, logs: Path, sushy_emulator: Path) -> None:
        self.directory = directory
        self.logs = logs
        self.disk = directory / "machine.disk"
        self.uri = f"qemu+unix:///system?socket={directory}/libvirt-sock"
        directory.mkdir()
        self._start_network()
        self._start_libvirt()
        self._define_machine()
        self._start_bmc(sushy_emulator)

    def bmc_fingerprint(self) -> str:
        return hashlib.sha256(ssl.PEM_cert_to_DER_cert((self.directory / "bmc.pem").read_text())).hexdigest()

    def _virsh(self, *arguments: str | Path) -> None:
        run("virsh", "--quiet", "--connect", self.uri, *arguments)

    def _start_network(self) -> None:
        run("ip", "link", "set", "lo", "up")
        run("ip", "link", "add", BRIDGE, "up", "type", "bridge", "forward_delay", "0")
        for address in HOST_ADDRESS, BMC_ADDRESS:
            run("ip", "address", "add", f"{address}/24", "dev", BRIDGE)
        config = self.directory / "dnsmasq.conf"
        config.write_text(
            f"port=0\nno-ping\ndhcp-range={DHCP_FIRST},{DHCP_LAST},12h\ndhcp-leasefile={self.directory}/leases\n"
        )
        dhcp = Server(self.logs / "dhcp.log", "dnsmasq", "--no-daemon", f"--conf-file={config}")
        dhcp.wait_until(lambda: any("DHCP, IP range" in line for line in dhcp.lines()))

    def _start_libvirt(self) -> None:
        for parent in "etc", "run", "var/lib", "var/cache", "var/log":
            private, system = self.directory / parent, Path("/", parent, "libvirt")
            private.mkdir(parents=True)
            system.mkdir(exist_ok=True)
            run("mount", "--bind", private, system)
        (self.directory / "etc/qemu.conf").write_text(QEMU_CONF)
        config = self.directory / "libvirtd.conf"
        config.write_text(f'unix_sock_dir = "{self.directory}"\nauth_unix_rw = "none"\n')
        pid_file = self.directory / "libvirtd.pid"
        libvirtd = Server(self.logs / "libvirtd.log", "libvirtd", "--config", config, "--pid-file", pid_file)
        probe = ["virsh", "--connect", self.uri, "version"]
        libvirtd.wait_until(lambda: subprocess.run(probe, capture_output=True).returncode == 0)
        # sushy-tools stores virtual media in the pool of this name.
        (self.directory / "media").mkdir()
        self._virsh("pool-define-as", "default", "dir", "--target", self.directory / "media")
        self._virsh("pool-start", "default")

    def _define_machine(self) -> None:
        with self.disk.open("wb") as disk:
            disk.truncate(DISK_BYTES)
        template = Template(Path(__file__).with_name("machine.xml").read_text())
        definition = self.directory / "machine.xml"
        paths = {"directory": self.directory, "disk": self.disk, "logs": self.logs}
        definition.write_text(template.substitute(paths, bridge=BRIDGE, mac=MAC_ADDRESS))
        self._virsh("define", definition)

    def _start_bmc(self, sushy_emulator: Path) -> None:
        # Like a factory certificate, it is self-signed and does not name the BMC's address.
        certificate, key = self.directory / "bmc.pem", self.directory / "bmc-key.pem"
        request = "req -x509 -newkey rsa:2048 -nodes -days 2 -subj /CN=bmc".split()
        run("openssl", *request, "-out", certificate, "-keyout", key)
        hasher = "import bcrypt, sys; print(bcrypt.hashpw(sys.argv[1].encode(), bcrypt.gensalt(4)).decode())"
        digest = run(sushy_emulator.with_name("python"), "-c", hasher, BMC_PASSWORD)
        users = self.directory / "bmc-users"
        users.write_text(f"{BMC_USERNAME}:{digest}")
        settings = {
            "LISTEN_IP": BMC_ADDRESS,
            "LISTEN_PORT": 443,
            "SSL_CERT": str(certificate),
            "SSL_KEY": str(key),
            "AUTH_FILE": str(users),
            "LIBVIRT_URI": self.uri,
            "STATE_DIR": str(self.directory / "bmc-state"),
            "BOOT_LOADER_MAP": {"UEFI": {"x86_64": "/usr/share/OVMF/OVMF_CODE_4M.fd"}},
            "SECURE_BOOT_ENABLED_NVRAM": "/usr/share/OVMF/OVMF_VARS_4M.ms.fd",
            "SECURE_BOOT_DISABLED_NVRAM": "/usr/share/OVMF/OVMF_VARS_4M.fd",
        }
        config = self.directory / "sushy.conf"
        config.write_text("".join(f"SUSHY_EMULATOR_{name} = {value!r}\n" for name, value in settings.items()))
        # Downloads of virtual media go to TMPDIR, and must not use the host's proxy.
        environment = {"PATH": "/usr/bin:/bin", "TMPDIR": str(self.directory)}
        bmc = Server(self.logs / "bmc.log", sushy_emulator, "--config", config, env=environment)
        bmc.wait_until(lambda: is_listening(BMC_ADDRESS, 443))
