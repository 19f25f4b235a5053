"""From the Debian package to an SSH login on a deployed machine. `run` starts this in namespaces of its own."""

import hashlib
import json
import os
import re
import shlex
import shutil
import subprocess
import sys
import time
from ipaddress import IPv4Address
from pathlib import Path

from testbed.checks import TIMEOUT, Failure, check
from testbed.processes import run
from testbed.vm import sushy
from testbed.vm.lab import Lab
from testbed.web import is_listening

DHCP_FIRST, DHCP_LAST = IPv4Address("10.0.7.100"), IPv4Address("10.0.7.250")
NODE = "first"
# Covers three boots on an emulated processor that is shared with other work.
DEPLOY_SECONDS = 1500
USER_DATA = """\
#cloud-config
write_files:
  - {path: /etc/first-hour, content: from user data}
"""


class User:
    """An unpacked package and an empty home directory, with no other settings."""

    def __init__(self, work: Path, package: Path) -> None:
        self.home = work / "home"
        self.site = work / "site"
        run("dpkg-deb", "--extract", package, work / "package")
        self.program = work / "package/usr/bin/bessemer"
        self.environment = {"HOME": str(self.home), "PATH": "/usr/sbin:/usr/bin:/sbin:/bin"}
        self.home.mkdir()
        os.chdir(self.home)

    def bessemer(self, arguments: str, *, seconds: int = TIMEOUT, show: bool = True) -> str:
        """Runs a command that must succeed, and returns its standard output. Standard error passes through."""
        if show:
            print(f"$ bessemer {arguments}")
        start = time.monotonic()
        result = subprocess.run(
            [self.program, *shlex.split(arguments)],
            env=self.environment,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            text=True,
            timeout=seconds,
        )
        if show or result.returncode != 0:
            print(f"{result.stdout}({time.monotonic() - start:.0f} s)")
        check(result.returncode == 0, f"`bessemer {arguments}` exited with {result.returncode}")
        return result.stdout

    def init(self) -> None:
        self.bessemer(f"init --address {sushy.HOST_ADDRESS} --dir {shlex.quote(str(self.site))}")

    def files(self) -> dict[Path, tuple[int, int, int, str]]:
        """The mode, owner, modification time and digest of every file that Bessemer may write."""
        files = {}
        for path in [*self.site.rglob("*"), *self.home.rglob("*")]:
            if path.is_file():
                status = path.stat()
                files[path] = (status.st_mode, status.st_uid, status.st_mtime_ns, digest(path))
        return files

    def check_state(self, expected: str) -> None:
        nodes = self.bessemer(f"node list --state {expected} -o json", show=False)
        check(f'"{NODE}"' in nodes, f"node {NODE} is not {expected}")


def digest(path: Path) -> str:
    with path.open("rb") as file:
        return hashlib.file_digest(file, "sha256").hexdigest()


def repeat_init(user: User) -> None:
    before = user.files()
    check(user.site / "etc/api.toml" in before, "init wrote no etc/api.toml")
    user.init()
    changed = sorted({str(path) for path, _ in before.items() ^ user.files().items()})
    check(not changed, f"a repeated init changed {', '.join(changed)}")


def serve(user: User, lab: Lab) -> None:
    print(f"$ bessemer serve --dir {user.site} &")
    lab.serve("serve", [user.program, "serve", "--dir", user.site], user.environment)
    lab.wait_until(lambda: "ready" in lab.log("serve").splitlines(), "serve to be ready")


def enroll(user: User, machine: sushy.SushyMachine) -> None:
    # Enrollment must leave these partitions alone.
    run("sgdisk", "--new", "1:0:0", machine.disk)
    disk = digest(machine.disk)
    Path("password").write_text(sushy.BMC_PASSWORD + "\n")
    user.bessemer(
        f"node enroll {sushy.BMC_ADDRESS} --username {sushy.BMC_USERNAME} --password-file password --name {NODE} --yes"
    )
    user.check_state("manageable")
    node = user.bessemer(f"node show {NODE} -o json", show=False)
    check(machine.bmc_fingerprint() in node.replace(":", "").lower(), "the BMC's certificate is not pinned")
    ports = user.bessemer("port list -o json", show=False)
    check(sushy.MAC_ADDRESS in ports, f"there is no port {sushy.MAC_ADDRESS}")
    check(digest(machine.disk) == disk, "enrollment changed the machine's disk")


def deploy(user: User, image: Path) -> set[str]:
    """Returns the addresses from the DHCP range that the command printed."""
    shutil.copyfile(image, "debian.qcow2")
    run("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", "key")
    Path("cloud.yaml").write_text(USER_DATA)
    user.bessemer("cluster settings seal_config_drives=true")
    output = user.bessemer(
        f"node deploy {NODE} --image ./debian.qcow2 --ssh-key key.pub --user-data cloud.yaml --provide --wait-for-boot",
        seconds=DEPLOY_SECONDS,
    )
    printed = re.findall(r"\b\d+\.\d+\.\d+\.\d+\b", output)
    addresses = {address for address in printed if DHCP_FIRST <= IPv4Address(address) <= DHCP_LAST}
    check(bool(addresses), "deploy printed no address of the machine")
    return addresses


def log_in(address: str) -> None:
    """Logs in without retrying: after --wait-for-boot, the system must be up."""
    options = ["BatchMode=yes", "IdentitiesOnly=yes", "StrictHostKeyChecking=no", "UserKnownHostsFile=/dev/null"]
    ssh = ["ssh", "-F", "none", "-i", "key", *(f"-o{option}" for option in options), f"debian@{address}"]
    print(f"$ ssh debian@{address}")
    output = run(*ssh, "hostname; ip -json address show scope global; cat /etc/first-hour")
    host_name, links, marker = output.splitlines()
    check(host_name == NODE, f"the host name is {host_name!r}, not {NODE!r}")
    assigned = [entry.get("local") for link in json.loads(links) for entry in link["addr_info"]]
    check(address in assigned, f"deploy printed {address}, but the machine has {assigned}")
    check(marker == "from user data", f"the file from the user data contains {marker!r}")


def check_password_is_sealed(user: User, lab: Lab) -> None:
    files = [path for path in user.site.rglob("*") if path.is_file()] + [lab.dir / "serve.log"]
    exposed = [str(path) for path in files if sushy.BMC_PASSWORD.encode() in path.read_bytes()]
    check(not exposed, f"the BMC's password is in plaintext in {', '.join(exposed)}")


def main(user: User, lab: Lab, image: Path, sushy_emulator: Path) -> None:
    machine = sushy.SushyMachine(lab, sushy_emulator)
    lab.dhcp(f"dhcp-range={DHCP_FIRST},{DHCP_LAST},12h")

    user.init()
    repeat_init(user)
    serve(user, lab)
    enroll(user, machine)
    for address in deploy(user, image):
        log_in(address)
    user.check_state("active")
    user.bessemer("doctor")

    lab.stop("serve")
    check(not is_listening(6385, sushy.HOST_ADDRESS), "the API still listens after serve has exited")
    check_password_is_sealed(user, lab)
    # This time the cluster has data.
    repeat_init(user)


if __name__ == "__main__":
    if os.getppid() != 1 or len(sys.argv) != 5:
        sys.exit("start this scenario with tests/first-hour/run")
    work, package, image, sushy_emulator = map(Path, sys.argv[1:])
    try:
        with Lab(work / "lab") as lab:
            main(User(work, package), lab, image, sushy_emulator)
    except (Failure, subprocess.TimeoutExpired) as error:
        sys.exit(f"first-hour: {error}")
