"""A trial freeze of the working tree, so that freeze.py and its inputs work when a release is due."""

import subprocess

import pytest

from tests.testbed.cluster import BIN

from .harness.releases import COMPAT

pytestmark = [pytest.mark.full(shard=2), pytest.mark.timeout(3600)]


def test_trial_freeze():
    subprocess.run([COMPAT / "freeze.py", BIN, "--trial"], check=True)
