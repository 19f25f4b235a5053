"""Builds the programs of an older commit."""

import fcntl
import json
import os
import shutil
import subprocess
from pathlib import Path

from tests.testbed.checks import Failure
from tests.testbed.cluster import REPOSITORY, TARGET
from tests.testbed.namespace import online
from tests.testbed.processes import run

BUILDS = TARGET / "upgrade"
PROGRAMS = ("bessemer", "bessemer-agent", "bessemer-api", "bessemer-conductor", "bessemer-image-cache")
# Releases up to 0.2.0 lack this program.
HOST_MANAGER = "bessemer-host"

# The first release optimises everything in the dev profile. Later ones optimise a few packages, and
# keep these settings so that their dependencies match those of the working tree.
UNOPTIMISED_ENV = {"CARGO_PROFILE_DEV_OPT_LEVEL": "0", "CARGO_PROFILE_DEV_DEBUG": "false", "CARGO_INCREMENTAL": "0"}
UNOPTIMISED_CONFIG = ('profile.dev.package."*".opt-level=0', "profile.dev.package.bessemer-image.opt-level=0")


def _resolve_commit(revision: str) -> str:
    try:
        return run("git", "-C", REPOSITORY, "rev-parse", "--verify", "--end-of-options", f"{revision}^0").strip()
    except Failure as failure:
        remedy = "use a git clone with its history (`git fetch --unshallow`)"
        raise Failure(f"commit {revision} is not in {REPOSITORY}; {remedy}\n{failure}") from None


def build_commit(revision: str) -> Path:
    """Returns the directory with a commit's programs, building them unless an earlier run did."""
    commit = _resolve_commit(revision)
    directory = BUILDS / commit
    source, target, programs = directory / "source", directory / "target", directory / "bin"
    if programs.is_dir():
        return programs

    print(f"building the older commit in {directory}", flush=True)
    source.mkdir(parents=True, exist_ok=True)
    # The archive has the commit's timestamps, so an interrupted build resumes where it stopped.
    run("git", "-C", REPOSITORY, "archive", "--output", directory / "source.tar", commit)
    run("tar", "-xf", directory / "source.tar", "-C", source)
    if not target.exists() and (TARGET / "debug/build").is_dir():
        _copy_dependencies(TARGET / "debug", target)
    # --workspace selects the same features of the dependencies as the working tree's tests.
    options = [f"--target-dir={target}", "--workspace", *(f"--bin={name}" for name in programs_of(source))]
    if '[profile.dev.package."*"]' in (source / "Cargo.toml").read_text():
        options += [f"--config={setting}" for setting in UNOPTIMISED_CONFIG]
    with online():
        _cargo_build(source, options, programs)
    shutil.rmtree(target)
    return programs


def programs_of(source: Path) -> tuple[str, ...]:
    """Returns the names of the programs that a source tree builds."""
    return (*PROGRAMS, HOST_MANAGER) if (source / "services/host").is_dir() else PROGRAMS


def require_programs(directory: Path, names: tuple[str, ...] = PROGRAMS) -> None:
    """Fails unless `directory` contains these programs, by default those of every release."""
    missing = [name for name in names if not os.access(directory / name, os.X_OK)]
    if missing:
        raise Failure(f"{directory} lacks {', '.join(missing)}")


def _cargo_build(source: Path, options: list[str], destination: Path) -> None:
    """Builds the programs and copies them to `destination`."""
    command = ["cargo", "build", "--locked", "--message-format=json-render-diagnostics", *options]
    result = subprocess.run(command, cwd=source, env=os.environ | UNOPTIMISED_ENV, stdout=subprocess.PIPE, text=True)
    if result.returncode != 0:
        raise Failure(f"cargo build failed in {source}")

    staging = destination.with_suffix(".partial")
    shutil.rmtree(staging, ignore_errors=True)
    staging.mkdir(parents=True)
    for line in result.stdout.splitlines():
        executable = json.loads(line).get("executable")
        if executable and Path(executable).name in programs_of(source):
            shutil.copy(executable, staging)
    require_programs(staging, programs_of(source))
    staging.rename(destination)


def _copy_dependencies(debug: Path, target: Path) -> None:
    """Creates `target` with the third-party crates in `debug`. Cargo rebuilds those that differ.

    The workspace's own crates are left out. Cargo judges them by modification time, so it could
    take the working tree's for the older commit's.
    """
    staging = target.with_suffix(".partial")
    shutil.rmtree(staging, ignore_errors=True)
    with open(debug / ".cargo-lock", "a") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        destination = staging / "debug/build"
        destination.mkdir(parents=True)
        for package in (debug / "build").iterdir():
            if not package.name.startswith("bessemer"):
                run("cp", "--archive", "--reflink=auto", package, destination)
    staging.rename(target)
