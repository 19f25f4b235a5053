"""Follows the guides of the first hour to an SSH login. The test starts this in namespaces of its own."""

import hashlib
import os
import re
import shlex
import shutil
import ssl
import sys
from pathlib import Path

from tests.testbed.checks import check, check_contains
from tests.testbed.cluster import REPOSITORY
from tests.testbed.processes import Processes, run
from tests.testbed.web import is_listening

from .reader import Reader

GUIDES = [REPOSITORY / f"docs/guides/{name}.md" for name in ("getting-started", "virtual-server", "qualify")]
# The host's addresses on the two networks of docs/examples/virtual-server, and the machine's.
MACHINE_SIDE, BMC_SIDE, MACHINE = "10.0.7.5", "10.0.9.5", "10.0.7.100"
MAC_ADDRESS = "52:54:00:12:34:56"
SSH = "ssh", "-oBatchMode=yes", f"debian@{MACHINE}"
SERVER = Path("/var/lib/virtual-server")
SITE = Path("/etc/bessemer"), Path("/var/lib/bessemer")
IMAGE_PORT = 8000
IMAGE_NAME = "debian-12-generic-amd64.qcow2"


def substitutions(sushy: Path) -> dict[str, str]:
    """All changes to the guides' commands: the namespace reaches no mirror.

    It has no systemd either, so `serve` does what `init` prints for such a host.
    """
    return {
        r"apt install (\./bessemer_)": r"dpkg --path-include='/usr/share/doc/*' --install \1",
        # The test has installed these packages and sushy-tools. The replacements check that.
        r"apt install --no-install-recommends": "dpkg --status >/dev/null",
        r"python3 -m venv --system-site-packages (\S+)": rf"ln -s {shlex.quote(str(sushy))} \1",
        r"(\S+/pip) install (sushy-tools==\S+)": r"\1 freeze | grep -x \2",
        r"https://cloud\.debian\.org/\S+": f"http://{MACHINE_SIDE}:{IMAGE_PORT}",
    }


def prepare_host(work: Path, package: Path) -> Path:
    """Makes all changes to the system private, and provides what the guide requires. Returns the home directory."""
    run("ip", "link", "set", "lo", "up")
    # The upper layers are in memory, because `work` may itself be on an overlay.
    run("mount", "--mkdir", "-t", "tmpfs", "tmpfs", work / "layers")
    for directory in "/etc", "/usr", "/var/lib", "/var/log":
        upper, scratch = (work / "layers" / directory[1:] / name for name in ("upper", "work"))
        upper.mkdir(parents=True)
        scratch.mkdir()
        options = f"lowerdir={directory},upperdir={upper},workdir={scratch}"
        run("mount", "-t", "overlay", "-o", options, "overlay", directory)
    run("mount", "-t", "tmpfs", "-o", "mode=755", "tmpfs", "/run")
    for path, name in zip(SITE, ("etc", "data"), strict=True):
        (work / name).mkdir()
        run("mount", "--mkdir", "--bind", work / name, path)
    check(not SERVER.exists(), f"{SERVER} exists; run `docs/examples/virtual-server down` first")

    home = work / "home"
    (home / ".ssh").mkdir(parents=True)
    # ssh ignores HOME.
    users = Path("/etc/passwd")
    users.write_text(re.sub(r"(?m)^(root(:[^:]*){4}):[^:]*", rf"\1:{home}", users.read_text()))
    run("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", home / ".ssh/id_ed25519")
    (home / "bessemer_test.deb").symlink_to(package)
    os.chdir(home)
    return home


def digest(path: Path, algorithm: str = "sha256") -> str:
    with path.open("rb") as file:
        return hashlib.file_digest(file, algorithm).hexdigest()


def serve_image(processes: Processes, image: Path) -> None:
    directory = processes.dir / "images"
    directory.mkdir()
    (directory / IMAGE_NAME).symlink_to(image)
    (directory / "SHA512SUMS").write_text(f"{digest(image, 'sha512')}  {IMAGE_NAME}\n")
    server = [sys.executable, "-m", "http.server", "--bind", MACHINE_SIDE, "-d", str(directory), str(IMAGE_PORT)]
    processes.serve("images", server)
    processes.wait_until(lambda: is_listening(IMAGE_PORT, MACHINE_SIDE), "the image server to start")


def written_files() -> list[Path]:
    return [path for directory in (*SITE, Path.cwd()) for path in directory.rglob("*") if path.is_file()]


def repeat_init(reader: Reader, init: str) -> None:
    def states() -> set[tuple[Path, int, int, int, str]]:
        files = {path: path.stat() for path in written_files()}
        return {(path, it.st_mode, it.st_uid, it.st_mtime_ns, digest(path)) for path, it in files.items()}

    before = states()
    check((SITE[0] / "api.toml").exists(), "init wrote no api.toml")
    reader.type(init)
    changed = sorted({str(path) for path, *_ in before ^ states()})
    check(not changed, f"a repeated init changed {', '.join(changed)}")


def bmc_changes() -> list[str]:
    """The requests in the BMC's log that are not reads."""
    return re.findall(r"(?:POST|PATCH|PUT|DELETE) /redfish/v1/(?!SessionService)\S+", (SERVER / "bmc.log").read_text())


def system_disk() -> tuple[int, int]:
    """Changes with each write. The disk is too large to hash."""
    status = (SERVER / "system.raw").stat()
    return status.st_mtime_ns, status.st_blocks


def check_isolated(shell: list[str], own: str, other: str) -> None:
    """Runs as root on one network. Only that network's address of the host is reachable, even with a route."""
    script = f"""
        probe() {{ timeout 10 bash -c "</dev/tcp/$1/6387" 2>/dev/null && echo open || echo closed; }}
        probe {own}; probe {other}
        ip route add {other} via {own}; probe {other}; ip route delete {other}
    """
    check(is_listening(6387, other), f"the conductor does not listen on {other}")
    results = run(*shell, "bash", "-es", stdin=script).split()
    check(results == ["open", "closed", "closed"], f"{own}, {other}, and {other} with a route are {results}")


def qualify(reader: Reader) -> None:
    blank = system_disk()
    reader.follow("bessemer qualify")
    check(not bmc_changes(), f"the level `read` sent {bmc_changes()}")
    reader.follow("--reboot")
    check(bmc_changes(), "the BMC's log lacks the requests of the level `boot`")
    check(system_disk() == blank, "the level `boot` wrote to the system disk")
    reader.follow("--overwrite")
    check(system_disk() != blank, "the level `deploy` did not write to the system disk")


def enroll(reader: Reader) -> None:
    before = bmc_changes()
    reader.follow("node enroll", questions=1)
    check(bmc_changes() == before, f"enrollment sent {bmc_changes()[len(before) :]}")
    fingerprint = hashlib.sha256(ssl.PEM_cert_to_DER_cert((SERVER / "bmc.pem").read_text())).hexdigest()
    node = run("bessemer", "node", "show", "first", "-o", "json")
    check(fingerprint in node.replace(":", "").lower(), "the BMC's certificate is not pinned")
    check_contains(run("bessemer", "port", "list", "-o", "json"), MAC_ADDRESS, "the list of ports")


def deploy(reader: Reader) -> None:
    disk = system_disk()
    preview = run("bessemer", "node", "provide", "first", "--dry-run")
    # The guide does not inspect the machine, so the preview cannot name the disks.
    check_contains(preview, "unprotected disks are erased", "the preview")
    reader.follow("--protect-disk")
    requests = bmc_changes()

    def check_untouched() -> None:
        check(system_disk() == disk, "the system disk was written before the confirmation")
        check(bmc_changes() == requests, "the BMC was changed before the confirmation")

    reader.follow("node deploy", questions=1, before_answer=check_untouched)
    # Without a retry: after --wait-for-boot, the system must be up.
    output = reader.follow("ssh ", questions=1)
    check(output.splitlines()[-1] == "first", "the system does not have the node's name")
    # The command exits with 1 after an error, and with 2 if cloud-init is degraded.
    status = run(*SSH, "sudo cloud-init status --wait --long")
    check("status: done" in status.splitlines(), f"cloud-init is not done:\n{status}")
    check_contains(run("bessemer", "node", "list", "--state", "active"), "first", "the list of active nodes")


def main(work: Path, package: Path, image: Path, sushy: Path, processes: Processes) -> None:
    environment = {"HOME": str(prepare_host(work, package)), "PATH": "/usr/sbin:/usr/bin:/sbin:/bin", "TERM": "xterm"}
    os.environ.clear()
    os.environ.update(environment)
    reader = Reader(GUIDES, substitutions(sushy), environment, work / "transcript.txt")

    reader.follow("bessemer_*.deb")
    reader.follow("virtual-server up")
    data = digest(SERVER / "data.raw")
    qualify(reader)

    init = reader.upcoming("bessemer init")
    check_contains(reader.follow("bessemer init"), "bessemer serve", "the output of init")
    repeat_init(reader, init)
    processes.serve("serve", ["bessemer", "serve"], environment)
    processes.wait_until(lambda: "ready" in processes.log("serve").splitlines(), "serve to be ready")
    check_isolated(["ip", "netns", "exec", "vs-bmc"], BMC_SIDE, MACHINE_SIDE)

    enroll(reader)
    serve_image(processes, image)
    deploy(reader)
    check_isolated([*SSH, "sudo"], MACHINE_SIDE, BMC_SIDE)
    check(digest(SERVER / "data.raw") == data, "the protected disk has changed")
    reader.type("bessemer doctor")

    processes.stop("serve")
    check(not is_listening(6385, MACHINE_SIDE), "the API still listens after serve has exited")
    password = Path("password").resolve()
    files = [*written_files(), processes.dir / "serve.log", work / "transcript.txt"]
    exposed = [str(it) for it in files if it != password and password.read_bytes().strip() in it.read_bytes()]
    check(not exposed, f"the BMC's password is in plaintext in {', '.join(exposed)}")
    # This time the cluster has data.
    repeat_init(reader, init)

    reader.follow("virtual-server down")
    left = run("ip", "netns") + run("ip", "route") + run("nft", "list", "ruleset")
    check(not left and not SERVER.exists(), f"`down` left {left or SERVER}")
    left = " ".join(re.findall(r"qemu\S*|libvirtd|dnsmasq|sushy\S*", run("ps", "-eo", "comm")))
    check(not left, f"`down` left the processes {left}")
    reader.finish()


if __name__ == "__main__":
    if os.getppid() != 1 or len(sys.argv) != 5:
        sys.exit("only test_first_hour.py may start this program")
    work, package, image, sushy = map(Path, sys.argv[1:])
    with Processes(work / "logs") as processes:
        try:
            main(work, package, image, sushy, processes)
        finally:
            for log in SERVER.glob("*.log"):
                shutil.copy(log, processes.dir)
