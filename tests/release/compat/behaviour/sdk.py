"""Installs the Python SDK of a source tree, with the libraries that the examples import."""

import shlex
import shutil
import subprocess
import sys
import zlib
from pathlib import Path

from harness.releases import REPOSITORY

PACKAGES = (
    "setuptools>=77",
    "grpcio-tools==1.76.0",
    "googleapis-common-protos==1.76.0",
    "nats-py==2.11.0",
    "openstacksdk==4.8.0",
)


def install(source: Path, directory: Path) -> Path:
    """Installs into `directory`. Returns a directory whose program `python` imports the SDK."""
    name = f"behaviour-{zlib.crc32(' '.join(PACKAGES).encode())}"
    command = [str(REPOSITORY / "tests/peers/ironic/environment"), name, *PACKAGES]
    python = Path(subprocess.check_output(command, text=True).strip(), "python")

    # Builds in a copy, because other suites install from sdk/python at the same time.
    for path in ("proto", "sdk/python"):
        shutil.copytree(source / path, directory / path, ignore=shutil.ignore_patterns("build", "*.egg-info"))
    options = ["--quiet", "--disable-pip-version-check", "--no-build-isolation", f"--prefix={directory}"]
    subprocess.run([python, "-m", "pip", "install", *options, directory / "sdk/python"], check=True)

    libraries = shlex.quote(str(next(directory.glob("lib/*/site-packages"))))
    wrapper = directory / "bin/python"
    wrapper.parent.mkdir(exist_ok=True)
    wrapper.write_text(f'#!/bin/sh\nPYTHONPATH={libraries} exec {shlex.quote(str(python))} -u "$@"\n')
    wrapper.chmod(0o755)
    return wrapper.parent


if __name__ == "__main__":
    print(install(Path(sys.argv[1]), Path(sys.argv[2])))
