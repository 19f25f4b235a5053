"""The frozen scripts of the newest release have their frozen results with today's programs and SDK."""

import os
from pathlib import Path

import pytest
from harness.releases import BIN, FROZEN, NEWEST

from .lab import Target
from .parts import Part, parts
from .record import record


@pytest.mark.parametrize("part", parts(FROZEN / NEWEST / "behaviour"), ids=lambda part: part.name)
def test_part(part: Part) -> None:
    sdk = os.environ.get("BEHAVIOUR_SDK") or pytest.fail("start this suite with tests/release/compat/behaviour/run")
    recording = record(Target(BIN, Path(sdk)), part)
    if problems := part.differences(recording.results) + ([recording.error] if recording.error else []):
        pytest.fail("\n".join([*problems, "See docs/contributing/releases.md."]), pytrace=False)
