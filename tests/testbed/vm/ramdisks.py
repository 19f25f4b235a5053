"""Builds deploy ramdisks, and keeps them for other suites and later runs."""

import fcntl
import hashlib
import os
import shutil
from collections.abc import Iterable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from functools import cache
from pathlib import Path

from .. import tools
from ..cluster import BIN, REPOSITORY, TARGET
from ..namespace import online
from ..processes import run

BUILD_SECONDS = 1800
PACKAGES = TARGET / "tmp/debian-packages"
STEPS = Path(__file__).resolve().with_name("steps")
# The timer check fails on a busy host, and the rest is slow on an emulated processor.
KERNEL_ARGUMENTS = "no_timer_check cryptomgr.notests mitigations=off bessemer.lldp_wait=0"

# Options of deploy/ramdisk/build. A file must be a `Path`, so that its content counts.
Options = Sequence[str | Path]

# One ramdisk for the suites that only boot it. The plug-ins' steps run only on request.
COMMON: Options = (
    "--no-nic-firmware",
    *("--append", KERNEL_ARGUMENTS),
    *("--program-package", "open-iscsi"),
    *("--step-plugin", STEPS / "attach-volume"),
    *("--step-plugin", STEPS / "list-arrays"),
)


@contextmanager
def building() -> Iterator[None]:
    """Gives the builders of ramdisks and images their tools, current package lists and the network."""
    _prepare_builds()
    with online():
        yield


def build(*command: str | Path) -> str:
    """Runs a builder that must succeed, and returns its standard output."""
    with building():
        return run(*command, seconds=BUILD_SECONDS)


@cache
def _prepare_builds() -> None:
    tools.packages("depmod:kmod", "cpio:cpio", "zstd:zstd", "xz:xz-utils", "objcopy:binutils", "xorriso:xorriso")
    tools.packages("mcopy:mtools", "mkfs.vfat:dosfstools", "sfdisk:fdisk", "sgdisk:gdisk", "qemu-img:qemu-utils")
    tools.apt_install()
    PACKAGES.mkdir(parents=True, exist_ok=True)


class Ramdisks(ExitStack):
    """A cache by the content of the agent, the builder and the options.

    It drops the ramdisks of other agents and builders, unless an open instance has returned one of
    them. Newer Debian packages do not cause a build.
    """

    def __init__(
        self,
        packages: Path = PACKAGES,
        *,
        agent: Path = BIN / "bessemer-agent",
        builder: Path = REPOSITORY / "deploy/ramdisk",
        directory: Path = TARGET / "ramdisks",
    ) -> None:
        super().__init__()
        self.packages, self._agent, self._builder, self._directory = packages, agent, builder, directory

    def get(self, options: Options) -> Path:
        """Returns the builder's output directory, which the caller must not change. See `building`."""
        ramdisk = self._claim_generation() / _digest(options)
        with open(ramdisk.with_suffix(".lock"), "a") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            if not ramdisk.exists():
                staging = ramdisk.with_suffix(".partial")
                shutil.rmtree(staging, ignore_errors=True)
                run(self._builder / "build", *self.arguments(staging), *options, seconds=BUILD_SECONDS)
                staging.rename(ramdisk)
        return ramdisk

    def arguments(self, output: Path) -> Options:
        """Returns the builder's arguments that precede the options."""
        return "--agent", self._agent, "--cache", self.packages, "--compression", "1", "--output", output

    def _claim_generation(self) -> Path:
        """Returns the directory for this agent and builder, and removes the unused others."""
        files = sorted(path for path in self._builder.rglob("*") if path.is_file())
        names = [str(path.relative_to(self._builder)) for path in files]
        generation = self._directory / _digest([self._agent, *names, *files])
        self._directory.mkdir(parents=True, exist_ok=True)
        with open(self._directory / "lock", "a") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            generation.mkdir(exist_ok=True)
            fcntl.flock(self.enter_context(open(generation / "users", "a")), fcntl.LOCK_SH)
            for other in filter(Path.is_dir, self._directory.iterdir()):
                with open(other / "users", "a") as users, suppress(BlockingIOError):
                    fcntl.flock(users, fcntl.LOCK_EX | fcntl.LOCK_NB)
                    shutil.rmtree(other)
        return generation


def _digest(parts: Iterable[str | Path]) -> str:
    words = [_describe(part) if isinstance(part, Path) else part for part in parts]
    return hashlib.sha256("\0".join(words).encode()).hexdigest()[:16]


def _describe(path: Path) -> str:
    with open(path, "rb") as file:
        return f"{path.name} {os.access(path, os.X_OK)} {hashlib.file_digest(file, 'sha256').hexdigest()}"
