"""Builds the SDK's source archive, and a wheel from it. That needs no network, and is repeated only after a change."""

import fcntl
import hashlib
import shutil
import sys
import tempfile
from pathlib import Path

from tests.testbed.cluster import REPOSITORY, TARGET
from tests.testbed.processes import run

BUILD_PRODUCTS = shutil.ignore_patterns("build", "dist", "*.egg-info", "__pycache__", ".*")


def installed() -> Path:
    """Returns the directory into which the wheel is installed, without its dependencies."""
    (TARGET / "tools").mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=TARGET / "tools") as scratch, open(TARGET / "tools/wheel.lock", "a") as lock:
        # A build writes into its sources, so it gets a copy.
        copy = Path(scratch)
        shutil.copy(REPOSITORY / "LICENSE", copy)
        for name in "proto", "sdk/python":
            shutil.copytree(REPOSITORY / name, copy / name, ignore=BUILD_PRODUCTS)
        files = sorted((str(it.relative_to(copy)), it.read_bytes()) for it in copy.rglob("*") if it.is_file())
        directory = TARGET / f"tools/wheel-{hashlib.sha256(repr(files).encode()).hexdigest()[:12]}"
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not directory.exists():
            # Without isolation, `build` checks the installed tools against pyproject.toml.
            run(sys.executable, "-P", "-m", "build", "--no-isolation", "--outdir", copy / "dist", copy / "sdk/python")
            options = "--no-deps", "--no-index", "--disable-pip-version-check", f"--target={copy}/installed"
            run(sys.executable, "-P", "-m", "pip", "install", *options, *copy.glob("dist/*.whl"))
            (copy / "installed").rename(directory)
    return directory
