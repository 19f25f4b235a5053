"""Cleans and deploys a virtual machine with Ironic's stock playbooks, and boots the result."""

import argparse
import hashlib
import os
import re
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path

from tests.testbed import web
from tests.testbed.checks import Failure, check
from tests.testbed.cluster import NO_FAST_TRACK, REPOSITORY, Cluster
from tests.testbed.processes import output, run
from tests.testbed.redfish import Bmc, CallbackSystem
from tests.testbed.vm.lab import Lab
from tests.testbed.vm.qemu import Machine, cd, tap
from tests.testbed.vm.ramdisks import PACKAGES, Ramdisks

HERE = Path(__file__).resolve().parent
MAC, HOST, GUEST = "52:54:00:77:00:01", "10.77.0.1", "10.77.0.100"
MIB = 1 << 20
# The limit for a build or a verb. An Ansible task takes 5 to 10 s under emulation.
SECONDS = 1800
IRONIC = "39.0.0"
# The version of PyPI's `ansible`, which has the collections, for each version of ansible-core.
ANSIBLE = {"2.19.3": "12.1.0", "2.18.19": "11.12.0"}
MARKER = b"previous tenant\n"
POWER_DOWN = "reboot: Power down"


def environment(name: str, *packages: str) -> Path:
    """Installs packages from PyPI once, and returns the directory with their programs."""
    return Path(run(REPOSITORY / "tests/peers/ironic/environment", name, *packages, seconds=SECONDS).strip())


def digest(path: Path) -> str:
    return hashlib.sha256(path.read_bytes()).hexdigest()


def build(directory: Path, cache: Path) -> None:
    """Makes playbooks/ and images/. The images are reused if they exist."""
    ironic = environment(f"playbooks-{IRONIC}", "--no-deps", "--no-compile", f"ironic=={IRONIC}").parent
    (stock,) = ironic.glob("lib/*/site-packages/ironic/drivers/modules/ansible/playbooks")
    shutil.copytree(stock, directory / "playbooks", dirs_exist_ok=True)
    shutil.copy(HERE / "poweroff.yaml", directory / "playbooks")
    images = directory / "images"
    if not (images / "os-bios.qcow2").exists():
        run(REPOSITORY / "tests/machines/deploy/os/build", cache, images, seconds=SECONDS)
        run(HERE / "build-partition-image", cache, images, seconds=SECONDS)
        run("qemu-img", "convert", "-f", "raw", "-O", "qcow2", images / "os-bios.raw", images / "os-bios.qcow2")


class SensingSystem(CallbackSystem):
    """Boots the machine by BIOS, and reports it as off once it has shut itself down."""

    def __init__(self, lab: Lab, machine: Machine) -> None:
        self._machine, self._iso = machine, lab.dir / "cd.iso"
        self.shutdowns, self._is_running = 0, False
        super().__init__(self._boot_machine, machine.power_off, "Legacy")

    def _boot_machine(self, target: str, url: str) -> None:
        if target == "Cd":
            self._iso.write_bytes(web.request("GET", url).body)
        self._machine.power_on(*(cd(self._iso) if target == "Cd" else []))
        self._is_running = True

    def is_on(self) -> bool:
        if self._is_running and POWER_DOWN in self._machine.console():
            self._is_on = self._is_running = False
            self.shutdowns += 1
        return super().is_on()


class Site:
    """A cluster with TLS, and a machine with a protected disk (sda) and a root disk (vda)."""

    def __init__(self, lab: Lab, builds: Path, ramdisk: Path, ansible: Path) -> None:
        self.lab, self.images = lab, builds / "images"
        self.protected = lab.dir / "protected.raw"
        self.protected.write_bytes(os.urandom(256 * MIB))
        hardware = tap(lab, "lan", MAC, f"{HOST}/24")
        hardware += ["-drive", f"if=none,id=keep,format=raw,cache=unsafe,file={self.protected}"]
        hardware += ["-device", "ide-hd,drive=keep,serial=keep", "-global", "virtio-blk-device.serial=root"]
        self.machine = Machine(lab, "bios", hardware)
        self.disk = self.machine.disk
        self.disk.write_bytes(MARKER * (256 * MIB // len(MARKER)))
        for disk in self.disk, self.protected:
            run("sfdisk", disk, stdin="label: gpt\nstart=2048\n")
        self.protected_digest = digest(self.protected)
        self.bmc = Bmc(lab, SensingSystem(lab, self.machine))
        lab.dhcp(f"dhcp-range={GUEST},{GUEST}")

        self.cluster = cluster = lab.enter_context(Cluster(directory=lab.dir / "cluster", host=HOST))
        cluster.cli_seconds += SECONDS
        http = {"listen": cluster.address("conductor/http"), "ramdisk_dir": str(ramdisk), "insecure": True}
        playbooks = {"playbooks_dir": f"{builds}/playbooks", "ansible_playbook": f"{ansible}/ansible-playbook"}
        # The scenarios test the playbooks that shut the machine down.
        conductor = {"http": http, "ansible": playbooks, **NO_FAST_TRACK}
        cluster.start_all(cache={"file_roots": [str(self.images)]}, conductor=conductor)

    def enroll(self, *options: str) -> None:
        """Makes node `vm` manageable."""
        info = [f"--driver-info=redfish_{it}" for it in (f"address={self.bmc.url}", "username=test", "password=test")]
        node = ["--name=vm", "--driver=redfish", f"--port={MAC}", "--deploy-interface=ansible"]
        self.cluster.cli("node", "create", *node, '--property=skip_block_devices=[{"serial": "keep"}]', *info, *options)
        self.verb("manage")

    def verb(self, name: str, *arguments: str) -> None:
        """Runs a verb to its end. No verb may change the protected disk."""
        try:
            self.cluster.cli("node", name, "vm", *arguments, "--wait", f"--timeout={SECONDS}s")
        finally:
            check(digest(self.protected) == self.protected_digest, f"`{name}` changed the protected disk")

    def deploy(self, image: str, *options: str, base_url: str = "") -> None:
        url, checksum = f"{base_url or self.images.as_uri()}/{image}", digest(self.images / image)
        source = [f"--image={url}", f"--checksum={checksum}", "--root-device=serial=root"]
        self.verb("deploy", *source, "--meta-data=hostname=played.example", *options)

    def expect_boot(self, config_drive: str) -> None:
        self.machine.expect("DEPLOYED-SYSTEM host played.example")
        self.machine.expect(f"DEPLOYED-SYSTEM config drive {config_drive}", 0)

    def expect_task(self, name: str) -> None:
        """Requires that a task changed the node. The disks alone could be the agent's work."""
        tasks = [it for it in self.cluster.log("conductor").split("TASK [") if re.match(rf"\w+ : {name}\]", it)]
        check(any("changed: [" in it.partition("PLAY ")[0] for it in tasks), f"task `{name}` changed nothing")


def whole_disk(site: Site) -> None:
    """Cleaning with the tags zap and shred, a whole-disk image from the cache, and a rescue."""
    # With a protected disk, the clean playbook runs only if the node names it.
    site.enroll("--driver-info=ansible_clean_playbook=clean.yaml")
    site.verb("clean", "--clean-step=erase_devices_metadata", "--clean-step=erase_devices")
    site.expect_task("wipe starts and ends of disks and partitions")
    site.expect_task("wipe general partition table metadata")
    site.expect_task("clean block devices")
    check(not re.search(MARKER + b"|EFI PART", site.disk.read_bytes()), "the disk still has its old content")

    site.verb("provide")
    site.deploy("os-bios.qcow2")
    for task in "stream to target", "write configdrive", "soft power off":
        site.expect_task(task)
    site.expect_boot("/dev/vda2")

    password = "for the rescue"
    site.verb("rescue", f"--password-file={site.cluster.write('password', password)}")
    askpass = site.lab.dir / site.lab.write("askpass", f"#!/bin/sh\necho {password}\n")
    askpass.chmod(0o700)
    ssh = ["ssh", "-F", "none", "-oStrictHostKeyChecking=accept-new", f"-oUserKnownHostsFile={site.lab.dir}/hosts"]
    env = {"SSH_ASKPASS": str(askpass), "SSH_ASKPASS_REQUIRE": "force"}
    found = output(site.cluster.run("/usr/bin/env", *ssh, f"rescue@{GUEST}", "findfs LABEL=config-2", env=env))
    check(found == "/dev/vda2\n", f"the rescue login found the config drive at {found!r}")


def partition(site: Site) -> None:
    """A partition image with swap and GRUB, as user root, and a playbook that powers off."""
    info = ["--driver-info=ansible_username=root", "--driver-info=ansible_shutdown_playbook=poweroff.yaml"]
    site.enroll("--automated-clean=false", *info)
    site.verb("provide")
    site.deploy("partition.raw", "--image-type=partition", "--swap-mb=16")
    for task in "make swap", "install grub to disk":
        site.expect_task(task)
    check(site.bmc.system.shutdowns == 1, "the machine did not power itself off")
    site.expect_boot("/dev/vda2")


def qcow2(site: Site) -> None:
    """A qcow2 image from its origin, which the ramdisk converts, with ansible-core 2.18."""
    port = web.reserve_port(site.lab, HOST)
    site.lab.serve("origin", [sys.executable, "-m", "http.server", "-b", HOST, "-d", site.images, str(port)])
    site.enroll("--automated-clean=false")
    site.verb("provide")
    site.deploy("os-bios.qcow2", "--image-download-source=http", base_url=f"http://{HOST}:{port}")
    site.expect_task("convert and write")
    site.expect_boot("/dev/vda2")


def old_config_drive(site: Site) -> None:
    """A config drive on the protected disk, which the playbooks would overwrite, is kept."""
    iso = site.lab.dir / "old.iso"
    run("xorriso", "-as", "mkisofs", "-V", "config-2", "-o", iso, HERE / "run")
    run("dd", f"if={iso}", f"of={site.protected}", "bs=1M", "seek=1", "conv=notrunc")
    site.protected_digest = digest(site.protected)
    site.enroll("--automated-clean=false")
    site.verb("provide")
    site.deploy("os-bios.qcow2")
    site.expect_task("stream to target")
    site.expect_boot("/dev/vda2")


# Each scenario with its ansible-core. Version 2.19 rejects the tasks that download a qcow2 image.
SCENARIOS: dict[str, tuple[Callable[[Site], None], str]] = {
    "whole-disk": (whole_disk, "2.19.3"),
    "partition": (partition, "2.19.3"),
    "qcow2": (qcow2, "2.18.19"),
    "old-config-drive": (old_config_drive, "2.19.3"),
}


def main() -> int:
    parser = argparse.ArgumentParser(
        prog="tests/machines/playbooks/run",
        description=__doc__,
        epilog="scenarios:\n" + "\n".join(f"  {name}: {it.__doc__}" for name, (it, _) in SCENARIOS.items()),
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("scenarios", nargs="*", metavar="SCENARIO", help="default: all")
    parser.add_argument("--cache", type=Path, default=PACKAGES, metavar="DIR")
    parser.add_argument("--keep", type=Path, metavar="DIR", help="keep logs and builds here, and reuse the builds")
    arguments = parser.parse_args()
    if unknown := set(arguments.scenarios) - set(SCENARIOS):
        parser.error(f"unknown scenarios: {', '.join(unknown)}")

    failed = False
    ramdisks = Ramdisks(arguments.cache.resolve())
    with ramdisks, tempfile.TemporaryDirectory(prefix="bessemer-playbooks-") as temporary:
        directory = (arguments.keep or Path(temporary)).resolve()
        build(directory / "builds", ramdisks.packages)
        ramdisk = ramdisks.get("--ansible --no-nic-firmware --append bessemer.lldp_wait=0".split())
        for name in arguments.scenarios or SCENARIOS:
            scenario, core = SCENARIOS[name]
            # The lab's network does not reach PyPI.
            ansible = environment(f"ansible-{core}", f"ansible-core=={core}", f"ansible=={ANSIBLE[core]}")
            shutil.rmtree(directory / name, ignore_errors=True)
            start, result = time.monotonic(), "ok"
            try:
                with Lab(directory / name) as lab:
                    scenario(Site(lab, directory / "builds", ramdisk, ansible))
            except (Failure, subprocess.TimeoutExpired) as failure:
                failed, result = True, "FAILED"
                print(failure)
            print(f"{name}: {result}, {time.monotonic() - start:.0f} s", flush=True)
    return int(failed)


if __name__ == "__main__":
    sys.exit(main())
