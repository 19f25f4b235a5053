"""`scripts/no-leftovers` passes only if its command has passed in time, and has left no process."""

import os
import subprocess
from pathlib import Path

import pytest

from tests.testbed.cluster import REPOSITORY

pytestmark = [pytest.mark.gate, pytest.mark.parallel]


def run(script, seconds=0):
    command = [REPOSITORY / "scripts/no-leftovers", "sh", "-c", script]
    env = os.environ | {"BESSEMER_SUITE_SECONDS": str(seconds)}
    return subprocess.run(command, env=env, capture_output=True, text=True)


@pytest.mark.parametrize(("script", "status"), [("true", 0), ("exit 3", 1), ("sleep 0.2 &", 0)])
def test_status_follows_the_command(script, status):
    assert run(script).returncode == status


@pytest.mark.parametrize(("ending", "seconds", "status"), [("exit", 0, 1), ("wait", 2, 124)], ids=["left", "timeout"])
def test_remaining_process_is_listed_and_killed(ending, seconds, status):
    result = run(f"setsid sleep 60 & echo $!; {ending}", seconds)
    assert result.returncode == status
    assert f"left running: {int(result.stdout)} sleep 60" in result.stderr
    assert not Path(f"/proc/{int(result.stdout)}").exists()
