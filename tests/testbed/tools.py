"""Installs what a test needs, once, on Debian 12. Each function is quick if nothing is missing."""

import fcntl
import hashlib
import os
import shutil
import sys
from collections.abc import Callable
from pathlib import Path

from .checks import check
from .cluster import REPOSITORY, TARGET
from .namespace import online
from .processes import run

INSTALL_SECONDS = 1800
TOOLS = TARGET / "tools"


def packages(*needs: str) -> None:
    """Installs Debian packages. A need is `COMMAND:PACKAGE` or `/FILE:PACKAGE`."""
    pairs = [need.rsplit(":", 1) for need in needs]
    missing = [package for sign, package in pairs if not (os.path.exists(sign) or shutil.which(sign))]
    # Debian's QEMU conflicts with the QEMU tools of the backports.
    if any(package.startswith("qemu-system") for package in missing):
        missing.append("qemu-utils/bookworm")
    if missing:
        apt_install(*missing)


def apt_install(*names: str) -> None:
    """Updates the package lists, and installs these packages."""
    script = 'source "$0/scripts/common.sh" && apt_install "$@"'
    with online():
        run("bash", "-c", script, REPOSITORY, *names, seconds=INSTALL_SECONDS)


def installed(name: str, recipe: str, install: Callable[[Path], object]) -> Path:
    """Returns the directory that `install` has filled, with the network. A new `recipe` repeats it."""
    directory = TOOLS / f"{name}-{hashlib.sha256(recipe.encode()).hexdigest()[:12]}"
    TOOLS.mkdir(parents=True, exist_ok=True)
    with open(f"{directory}.lock", "a") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (directory / ".installed").exists():
            shutil.rmtree(directory, ignore_errors=True)
            directory.mkdir()
            with online():
                install(directory)
            (directory / ".installed").touch()
    return directory


def python(*requirements: str, sees_debian: bool = False) -> Path:
    """Returns the programs' directory of an environment with these packages from PyPI.

    With `sees_debian`, it has Debian's interpreter and modules.
    """

    def install(directory: Path) -> None:
        base = ["/usr/bin/python3", "-m", "venv", "--system-site-packages"]
        run(*(base if sees_debian else [sys.executable, "-m", "venv"]), directory)
        pip = [directory / "bin/pip", "install", "--quiet", "--disable-pip-version-check"]
        run(*map(str, pip), *requirements, seconds=INSTALL_SECONDS)

    if sees_debian:
        packages("/usr/share/doc/python3-venv:python3-venv")
    return installed(requirements[0].partition("=")[0], f"{requirements} {sees_debian}", install) / "bin"


def conda(*specs: str) -> Path:
    """Returns the programs' directory of an environment with these packages from conda-forge."""

    def install(directory: Path) -> None:
        check(shutil.which("micromamba"), f"micromamba is needed to install {', '.join(specs)}")
        options = ["--yes", "--quiet", "--override-channels", "--channel=conda-forge"]
        run("micromamba", "create", *options, f"--prefix={directory}/env", *specs, seconds=INSTALL_SECONDS)

    return installed(specs[0].partition("=")[0], str(specs), install) / "env/bin"


def unpacked(*names: str) -> Path:
    """Returns a directory with the files of Debian packages that would start or change something."""

    def install(directory: Path) -> None:
        apt_install()
        script = 'cd "$0" && apt-get -qq -o APT::Sandbox::User=root download "$@"'
        run("bash", "-c", script, directory, *names, seconds=INSTALL_SECONDS)
        for package in directory.glob("*.deb"):
            run("dpkg-deb", "--extract", package, directory / "root")
            package.unlink()

    return installed(names[0], str(names), install) / "root"


def sushy_emulator() -> Path:
    """Returns the BMC emulator of sushy-tools."""
    return python("sushy-tools==2.2.0") / "sushy-emulator"
