"""The frozen scripts of the newest release have their frozen results with today's programs and SDK.

BESSEMER_SOURCE is the source tree of the SDK; the default is this one.
"""

import os
from pathlib import Path

import pytest

from tests.testbed.cluster import BIN, REPOSITORY

from ..harness.releases import FROZEN, NEWEST
from . import sdk
from .lab import Target
from .parts import parts
from .record import record

pytestmark = [pytest.mark.gate, pytest.mark.parallel]


@pytest.mark.parametrize("part", parts(FROZEN / NEWEST / "behaviour"), ids=lambda part: part.name)
def test_part(part):
    recording = record(Target(BIN, sdk.install(Path(os.environ.get("BESSEMER_SOURCE") or REPOSITORY))), part)
    if problems := part.differences(recording.results) + ([recording.error] if recording.error else []):
        pytest.fail("\n".join([*problems, "See docs/contributing/releases.md."]), pytrace=False)
