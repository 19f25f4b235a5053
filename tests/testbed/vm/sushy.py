"""A UEFI machine under libvirt, with sushy-tools as an independent implementation of Redfish.

The calling process needs a mount namespace of its own for libvirt's directories, and a PID
namespace that ends QEMU, which libvirt detaches.
"""

import hashlib
import ssl
from pathlib import Path
from string import Template

from ..processes import run
from ..web import is_listening
from .lab import Lab

HOST_ADDRESS = "10.0.7.5"
BMC_ADDRESS = "10.0.7.1"
BMC_USERNAME = "admin"
BMC_PASSWORD = "testbed-bmc-password"
MAC_ADDRESS = "52:54:00:12:34:56"
BRIDGE = "machines"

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


class SushyMachine:
    """Creates the network and the BMC. The machine is powered off."""

    def __init__(self, lab: Lab, sushy_emulator: Path) -> None:
        self._lab = lab
        self.directory = lab.dir
        self.disk = lab.disk(2 << 30)
        self.uri = f"qemu+unix:///system?socket={lab.dir}/libvirt-sock"
        run("ip", "link", "add", BRIDGE, "type", "bridge", "forward_delay", "0")
        lab.configure(BRIDGE, f"{HOST_ADDRESS}/24", f"{BMC_ADDRESS}/24")
        self._start_libvirt()
        self._define_machine()
        self._start_bmc(sushy_emulator)

    def bmc_fingerprint(self) -> str:
        return hashlib.sha256(ssl.PEM_cert_to_DER_cert((self.directory / "bmc.pem").read_text())).hexdigest()

    def _virsh(self, *arguments: str | Path) -> str:
        return run("virsh", "--quiet", "--connect", self.uri, *arguments)

    def _start_libvirt(self) -> None:
        for parent in "etc", "run", "var/lib", "var/cache", "var/log":
            private, system = self.directory / parent, Path("/", parent, "libvirt")
            private.mkdir(parents=True)
            system.mkdir(exist_ok=True)
            run("mount", "--bind", private, system)
        (self.directory / "etc/qemu.conf").write_text(QEMU_CONF)
        config = self.directory / "libvirtd.conf"
        config.write_text(f'unix_sock_dir = "{self.directory}"\nauth_unix_rw = "none"\n')
        self._lab.serve("libvirtd", ["libvirtd", "--config", config, "--pid-file", self.directory / "libvirtd.pid"])
        self._lab.wait_until(lambda: self._virsh("version"), "libvirtd to start")
        # sushy-tools stores virtual media in the pool of this name.
        (self.directory / "media").mkdir()
        self._virsh("pool-define-as", "default", "dir", "--target", self.directory / "media")
        self._virsh("pool-start", "default")

    def _define_machine(self) -> None:
        template = Template(Path(__file__).with_suffix(".xml").read_text())
        definition = self.directory / "machine.xml"
        paths = {"directory": self.directory, "disk": self.disk}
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
        # Downloads of virtual media go to TMPDIR.
        self._lab.serve("bmc", [sushy_emulator, "--config", config], {"TMPDIR": str(self.directory)})
        self._lab.wait_until(lambda: is_listening(443, BMC_ADDRESS), "the BMC to start")
