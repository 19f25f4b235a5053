"""Follows docs/guides/getting-started.md from `init` on, and prints the source of its samples."""

import os
import re
import shlex
import subprocess
import threading
from pathlib import Path

from testbed import web
from testbed.checks import check, check_contains
from testbed.cluster import BIN
from testbed.processes import run

from .server import LOGIN, MIB, SERIAL, SPARE, Bench
from .simulated import Simulated

SECONDS = 120
SSH_KEY = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA guide"


class GuideServer(Simulated):
    """Its deployed system calls back as cloud-init would."""

    def start(self, target: str) -> None:
        if target == "Hdd":
            url = re.findall(rb"http://[\d.:]+/v1/booted/[\w/-]+", self.disks[SPARE].read_bytes())[0]
            threading.Timer(1, web.request, ("POST", url.decode())).start()
        else:
            super().start(target)

    def bessemer(self, line: str, *expected: str, status: int = 0) -> str:
        result = subprocess.run(
            [BIN / "bessemer", *shlex.split(line)],
            cwd=self.dir,
            env={"PATH": os.environ["PATH"], "HOME": str(self.dir)},
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=SECONDS,
            check=False,
        )
        print(f"$ bessemer {line}\n{result.stdout}")
        check(result.returncode == status, f"`{line}` exited with {result.returncode}")
        for text in expected:
            check_contains(result.stdout, text, f"the output of `{line}`")
        return result.stdout


def guide(bench: Bench) -> None:
    """The commands of the first guide write nothing before the deployment, which follows its preview."""
    server, lab = GuideServer(bench), bench.lab
    bessemer, site = server.bessemer, server.dir / "site"
    # Without a hint, the root disk must have 4 GiB. These two are equally good.
    for serial in "DATA0815", "":
        os.truncate(server.disks[serial], 4096 * MIB)
    protected, other = (_head(server.disks[it]) for it in ("DATA0815", ""))
    image = server.dir / "system.raw"
    image.write_bytes(os.urandom(8 * MIB))
    run("sfdisk", "--quiet", image, stdin="label: dos\n,,,*\n")
    (server.dir / "key.pub").write_text(SSH_KEY)

    bessemer(f"init --address {server.host} --dir {site} --ramdisk-dir {bench.ramdisk} --nats off --no-start")
    lab.serve("serve", [BIN / "bessemer", "serve", "--dir", site])
    lab.wait_until(lambda: "ready" in lab.log("serve").splitlines(), "serve to be ready")
    login = f"--username {LOGIN[0]} --password-file ./password"
    bessemer(f"node enroll {server.bmc.url} {login} --name first --yes", "manageable")
    check(all(it.is_harmless for it in server.bmc.requests), "the enrollment has changed the BMC")
    bessemer("node inspect first --wait", "manageable")
    bessemer("node show first", SERIAL.lower(), SPARE, "DATA0815")

    deploy = "node deploy first --image ./system.raw --ssh-key key.pub --provide"
    preview = bessemer(f"{deploy} --dry-run")
    check(re.search("(written|erased) .*DATA0815", preview), "the preview hides the loss of the data disk")
    bessemer("""node set first --property 'skip_block_devices=[{"serial": "DATA0815"}]'""")
    deploy += f" --root-device serial={SPARE}"
    preview = bessemer(f"{deploy} --dry-run")
    for fate in f"written .*{SPARE}", "protected .*DATA0815", "disk- +erased":
        check(re.search(fate, preview), f"the preview lacks `{fate}`")
    check(server.is_spare_untouched() and _head(server.disks[""]) == other, "a disk was written too early")

    bessemer(f"{deploy} --wait-for-boot", "active")
    written = server.disks[SPARE].read_bytes()
    check(written[MIB : 8 * MIB] == image.read_bytes()[MIB:], "the disk lacks the image")
    check(SSH_KEY.encode() in written, "the config drive lacks the key")
    check(_head(server.disks["DATA0815"]) == protected, "the protected disk was written")
    check(_head(server.disks[""]) != other, "the third disk was not cleaned")
    lab.stop("serve")


def _head(disk: Path) -> bytes:
    with disk.open("rb") as file:
        return file.read(8 * MIB)
