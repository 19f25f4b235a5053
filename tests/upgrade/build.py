"""Builds the programs of an older commit and of the working tree."""

import json
import os
import re
import shutil
import subprocess
from pathlib import Path

from testbed.checks import Failure

ROOT = Path(__file__).resolve().parents[2]
BUILDS = ROOT / "target" / "upgrade"
PROGRAMS = ("bessemer", "bessemer-agent", "bessemer-api", "bessemer-conductor", "bessemer-image-cache")

# Older commits optimise the dev profile, which makes a cold build several times slower. The per-package settings
# have no environment variables.
UNOPTIMISED_ENV = {"CARGO_PROFILE_DEV_OPT_LEVEL": "0", "CARGO_PROFILE_DEV_DEBUG": "false", "CARGO_INCREMENTAL": "0"}
UNOPTIMISED_CONFIG = ('profile.dev.package."*".opt-level=0', "profile.dev.package.bessemer-image.opt-level=0")


def build_commit(revision: str) -> Path:
    """Returns the directory with the programs of `revision`, building them unless an earlier run did."""
    commit = _git("rev-parse", "--verify", "--end-of-options", f"{revision}^{{commit}}").decode().strip()
    directory = BUILDS / commit
    source, target, programs = directory / "source", directory / "target", directory / "bin"
    if programs.is_dir():
        return programs

    print(f"building {revision} in {directory}", flush=True)
    source.mkdir(parents=True, exist_ok=True)
    # The archive has the commit's timestamps, so an interrupted build resumes where it stopped.
    subprocess.run(["tar", "-x", "-C", source], input=_git("archive", commit), check=True)
    options = [f"--target-dir={target}", *(f"--config={setting}" for setting in UNOPTIMISED_CONFIG)]
    _cargo_build(source, options, UNOPTIMISED_ENV, programs)
    shutil.rmtree(target)
    return programs


def build_working_tree() -> Path:
    """Builds the working tree in its usual target directory and returns the directory with its programs."""
    print("building the working tree", flush=True)
    programs = BUILDS / "working-tree"
    _cargo_build(ROOT, [], {}, programs)
    return programs


def working_tree_feature_level() -> int:
    """Returns the highest feature level that the working tree supports. No public API reports it."""
    path = ROOT / "crates/domain/src/feature.rs"
    match = re.search(r"const SUPPORTED: Self = Self\((\d+)\)", path.read_text())
    if not match:
        raise Failure(f"cannot find FeatureLevel::SUPPORTED in {path}; pass --feature-level")
    return int(match[1])


def require_programs(directory: Path) -> None:
    """Fails unless `directory` contains all programs."""
    missing = [name for name in PROGRAMS if not os.access(directory / name, os.X_OK)]
    if missing:
        raise Failure(f"{directory} lacks {', '.join(missing)}")


def _cargo_build(source: Path, options: list[str], env: dict[str, str], destination: Path) -> None:
    """Builds the programs and copies them to `destination`, where a later build cannot replace them mid-test."""
    command = ["cargo", "build", "--locked", "--message-format=json-render-diagnostics", *options]
    result = subprocess.run(command, cwd=source, env=os.environ | env, stdout=subprocess.PIPE, text=True)
    if result.returncode != 0:
        raise Failure(f"cargo build failed in {source}")

    staging = destination.with_suffix(".partial")
    shutil.rmtree(staging, ignore_errors=True)
    staging.mkdir(parents=True)
    for line in result.stdout.splitlines():
        executable = json.loads(line).get("executable")
        if executable and Path(executable).name in PROGRAMS:
            shutil.copy(executable, staging)
    require_programs(staging)
    shutil.rmtree(destination, ignore_errors=True)
    staging.rename(destination)


def _git(*arguments: str) -> bytes:
    result = subprocess.run(["git", *arguments], cwd=ROOT, capture_output=True)
    if result.returncode != 0:
        raise Failure(f"git {' '.join(arguments)}: {result.stderr.decode().strip()}")
    return result.stdout
