"""Builds the Debian images, and keeps them for later runs."""

import fcntl
import hashlib
from pathlib import Path

from tests.testbed import tools
from tests.testbed.cluster import REPOSITORY, TARGET
from tests.testbed.vm.ramdisks import build

HERE = Path(__file__).resolve().parent
CACHE = (TARGET / "kexec").resolve()
ROOT_INPUTS = [HERE / "build-root"]
IMAGE_INPUTS = [*ROOT_INPUTS, HERE / "build-image", HERE / "blscfg.cfg", REPOSITORY / "deploy/ramdisk/mkuki"]
DEBIAN_12, DEBIAN_13 = "bookworm", "trixie"


def root_archive(release: str) -> Path:
    """Returns the files that all images of a release share. Its first call needs a Debian mirror."""
    return _cached(f"{release}.tar", ROOT_INPUTS, HERE / "build-root", release)


def image(layout: str, release: str = DEBIAN_12) -> Path:
    """Returns the image with a layout of `build-image`. Newer packages do not cause a build."""
    return _cached(f"{release}-{layout}.qcow2", IMAGE_INPUTS, HERE / "build-image", root_archive(release), layout)


def _cached(name: str, inputs: list[Path], *command: str | Path) -> Path:
    digest = hashlib.sha256(b"".join(it.read_bytes() for it in inputs)).hexdigest()[:16]
    path = CACHE / f"{digest}.{name}"
    CACHE.mkdir(parents=True, exist_ok=True)
    with open(CACHE / "lock", "a") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not path.exists():
            for outdated in CACHE.glob(f"*.{name}"):
                outdated.unlink()
            tools.packages("mmdebstrap:mmdebstrap", "systemctl:systemd", "mkfs.xfs:xfsprogs")
            build(*command, path)
    return path
