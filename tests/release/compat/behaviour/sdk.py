"""Installs the Python SDK of a source tree, with the libraries that the examples import."""

import shlex
import shutil
from pathlib import Path

from tests.testbed import tools
from tests.testbed.processes import run

from ..harness import checksums

PACKAGES = (
    "openstacksdk==4.27.0",
    "setuptools>=77",
    "grpcio-tools==1.76.0",
    "googleapis-common-protos==1.76.0",
    "nats-py==2.17.0",
)
SOURCES = ("proto", "sdk/python")


def install(source: Path) -> Path:
    """Returns a directory whose program `python` imports the SDK. Equal sources are installed once."""
    python = tools.python(*PACKAGES) / "python"

    def build(directory: Path) -> None:
        # The build writes into the sources, so it gets a copy.
        for path in SOURCES:
            shutil.copytree(source / path, directory / path, ignore=shutil.ignore_patterns("build", "*.egg-info"))
        options = ["--quiet", "--disable-pip-version-check", "--no-build-isolation", f"--prefix={directory}"]
        run(python, "-m", "pip", "install", *options, directory / "sdk/python")

        libraries = shlex.quote(str(next(directory.glob("lib/*/site-packages"))))
        wrapper = directory / "bin/python"
        wrapper.parent.mkdir(exist_ok=True)
        wrapper.write_text(f'#!/bin/sh\nPYTHONPATH={libraries} exec {shlex.quote(str(python))} -u "$@"\n')
        wrapper.chmod(0o755)

    files = {str(file): file for path in SOURCES for file in checksums.files_under(source / path)}
    return tools.installed("behaviour-sdk", f"{python}\n{checksums.render(files)}", build) / "bin"
