"""The frozen scripts of each release have their frozen results with today's programs and SDK."""

import os
from pathlib import Path

import pytest
from harness.releases import BIN, FROZEN, RELEASES

from .lab import Target
from .plan import Run, plan
from .record import record


@pytest.mark.parametrize("run", plan(FROZEN / release for release in RELEASES), ids=lambda run: run.name)
def test_part(run: Run) -> None:
    sdk = os.environ.get("BEHAVIOUR_SDK") or pytest.fail("start this suite with tests/compat/behaviour/run")
    release, part = run.expectations[0].release, run.expectations[0].part
    recording = record(Target(release.name, release / "cli.json", BIN, Path(sdk)), part)
    if problems := run.differences(recording.results) + ([recording.error] if recording.error else []):
        pytest.fail("\n".join([*problems, "See docs/contributing/releases.md."]), pytrace=False)
