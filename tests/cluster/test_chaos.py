"""Deploys 200 machines while parts of the cluster are killed and paused, for `--minutes`, by default ten.

The program in `chaos` succeeds only if every deployment did, every disk is right and the history is whole. It uses
the programs beside it, so this test builds the working tree even with BESSEMER_BIN. For other faults or sizes:

    cargo build --workspace --bins && target/debug/bessemer-chaos --faults network
"""

import subprocess

import pytest

from tests.testbed import namespace
from tests.testbed.cluster import REPOSITORY, TARGET

# `--minutes` determines the duration, so each command has a time limit of its own.
pytestmark = [pytest.mark.full(shard=1), pytest.mark.timeout(0)]

BUILD_SECONDS = 3600
# For the enrollment before the faults, and the last deployments and the checks after them.
MARGIN_SECONDS = 1800


def test_deployments_survive_faults(pytestconfig):
    # Cargo may have to download crates.
    with namespace.online():
        build = ["cargo", "build", "--workspace", "--bins", "--locked"]
        subprocess.run(build, cwd=REPOSITORY, check=True, timeout=BUILD_SECONDS)
    seed, seconds = pytestconfig.option.seed, round(60 * (pytestconfig.option.minutes or 10))
    command = [TARGET / "debug/bessemer-chaos", f"--seconds={seconds}", *([] if seed is None else [f"--seed={seed}"])]
    subprocess.run(command, cwd=REPOSITORY, check=True, timeout=seconds + MARGIN_SECONDS)
