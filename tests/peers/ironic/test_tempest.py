"""Runs the API tests of ironic-tempest-plugin. Exactly those in tempest-known-failures must fail."""

import json
import re
from pathlib import Path

import pytest

from tests.testbed.processes import output

from . import environments

pytestmark = pytest.mark.full(shard=11)

HERE = Path(__file__).parent
LINES = (HERE / "tempest-known-failures").read_text().splitlines()
KNOWN_FAILURES = dict(line.split(maxsplit=1) for line in LINES if line and not line.startswith("#"))
# An id that no test has raises KeyError, which is not the expected failure.
XFAIL = pytest.mark.xfail(raises=pytest.fail.Exception)
# Three groups of tests skip themselves, as they do with a standalone Ironic: RBAC (needs a server that validates
# tokens), VIFs (need Neutron) and graphical consoles (need a VNC proxy).
EXPECTED_SKIPS = re.compile(r"^rbac_defaults\.|\.(TestNodesVif|TestGraphicalConsole|TestNodeGraphicalConsole)\.")


@pytest.fixture(scope="module")
def outcomes(dev, pytestconfig, tmp_path_factory):
    """The status of each test by its id. A failed one also has its traceback and its last requests."""
    file, regex = tmp_path_factory.mktemp("tempest") / "outcomes.json", pytestconfig.getoption("tempest")
    output(dev.run(environments.tempest() / "python", "-P", HERE / "tempest_runner.py", dev.rest_url, file, regex))
    return json.loads(file.read_text())


def test_only_known_tests_fail(outcomes):
    assert outcomes, "no test matches --tempest"
    failed = [it for name, it in outcomes.items() if it["status"] == "failed" and name not in KNOWN_FAILURES]
    assert not failed, "\n".join("{test}\n{requests}\n{detail}".format(**it) for it in failed)


def test_only_expected_tests_are_skipped(outcomes):
    skipped = {name: it["detail"] for name, it in outcomes.items() if it["status"] == "skipped"}
    assert not {name: reason for name, reason in skipped.items() if not EXPECTED_SKIPS.search(name)}


@pytest.mark.parametrize("known", [pytest.param(name, marks=XFAIL(reason=why)) for name, why in KNOWN_FAILURES.items()])
def test_known_failure(outcomes, known):
    if outcomes[known]["status"] == "failed":
        pytest.fail(outcomes[known]["detail"])
