"""Builds the hosts' root file system and the Debian packages, and keeps them for later runs."""

import hashlib
import shutil
from collections.abc import Iterable
from pathlib import Path

from tests.release.upgrade.build import build_commit, programs_of, require_programs
from tests.testbed import tools
from tests.testbed.cluster import REPOSITORY, TARGET
from tests.testbed.processes import run
from tests.testbed.vm.ramdisks import Ramdisks, building

CACHE = TARGET / "site"
BUILD_SECONDS = 1800
# The hosts' disks are in memory. Machines read their settings from the ISO but do not boot it, so
# a release's package gets the same one.
SMALL_RAMDISK = "--kernel-package", "linux-image-cloud-amd64", "--no-nic-firmware"


def root_file_system() -> Path:
    script = Path(__file__).with_name("build-root")
    tools.packages("mmdebstrap:mmdebstrap", "dpkg-scanpackages:dpkg-dev", "systemctl:systemd")
    build = tools.installed("site-root", script.read_text(), lambda it: run(script, it / "root", seconds=BUILD_SECONDS))
    return build / "root"


def package(programs: Path, source: Path = REPOSITORY, name: str = "new") -> Path:
    """Returns a directory with the package of `programs`, and with their agent for the machines."""
    require_programs(programs, programs_of(source))
    times = [str((programs / program).stat().st_mtime_ns).encode() for program in programs_of(source)]
    directory = CACHE / f"{name}-{_digest([*times, *_contents(source / 'deploy')])}"
    if not directory.exists():
        print(f"building {directory}")
        for stale in CACHE.glob(f"{name}-*"):
            shutil.rmtree(stale)
        staging = directory.with_suffix(".partial")
        with Ramdisks() as ramdisks, building():
            options = "--binaries", programs, "--ramdisk", ramdisks.get(SMALL_RAMDISK), "--output", staging
            run(source / "deploy/debian/build", "--debug", *options, seconds=BUILD_SECONDS)
        shutil.copy(programs / "bessemer-agent", staging)
        staging.rename(directory)
    return directory


def old_package(release: str) -> Path:
    """Like `package`, with the programs, units and maintainer scripts of a release."""
    programs = build_commit(release)
    return package(programs, programs.with_name("source"), release)


def _contents(directory: Path) -> list[bytes]:
    return [path.read_bytes() for path in sorted(directory.rglob("*")) if path.is_file()]


def _digest(parts: Iterable[bytes]) -> str:
    return hashlib.sha256(b"\0".join(parts)).hexdigest()[:16]
