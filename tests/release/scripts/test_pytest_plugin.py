"""A run of pytest has no network, and passes only if every test has a tier, has run and has passed."""

import os
import re
import socket
import subprocess
import sys

import pytest

from tests.testbed.cluster import REPOSITORY
from tests.testbed.processes import output

pytestmark = pytest.mark.gate

GATE = "import pytest\npytestmark = pytest.mark.gate\n"
XFAIL = GATE + "@pytest.mark.xfail(reason='known')\ndef test_it(): assert {}"
SUBTEST = """
def test_it(subtests):
    with subtests.test("first"):
        pytest.{}("planted")
    with subtests.test("passes"):
        pass
"""
RECORD_NAMESPACE = """
import os, pathlib, socket

def test_it():
    with pytest.raises(ConnectionRefusedError):
        socket.create_connection({outside})
    with socket.create_server(("127.0.0.1", 0)) as server:
        socket.create_connection(server.getsockname()).close()
    pathlib.Path(os.readlink("/proc/self/ns/net")).touch()
"""


@pytest.fixture(params=[0, 2], ids=["alone", "workers"])
def workers(request):
    return request.param


@pytest.fixture
def run(tmp_path, workers):
    """Runs these modules with the repository's configuration, checks the exit status, and returns the output."""

    def run(status, *options, **modules):
        for name, text in modules.items():
            (tmp_path / f"test_{name}.py").write_text(text)
        command = [sys.executable, "-P", "-m", "pytest", "-c", REPOSITORY / "pytest.ini", f"-n{workers}", *options]
        command += ["--rootdir=.", "--confcutdir=.", "."]
        result = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True)
        return output(result, status) + result.stderr

    return run


def test_each_process_has_a_network_of_its_own(run, workers, tmp_path):
    with socket.create_server(("127.0.0.1", 0)) as outside:
        module = GATE + RECORD_NAMESPACE.format(outside=outside.getsockname())
        run(0, *(["--dist=each"] if workers else []), namespace=module)
    namespaces = {file.name for file in tmp_path.glob("net:*")}
    assert len(namespaces - {os.readlink("/proc/self/ns/net")}) == max(workers, 1)


def test_failed_subtest_fails_the_run(run):
    assert "Failed: planted" in run(1, subtest=GATE + SUBTEST.format("fail"))


def test_skips_fail_the_run(run):
    modules = {
        "module": GATE + "pytest.importorskip('no_such_module')",
        "function": GATE + "def test_it(): pytest.skip()",
        "expected": GATE + "def test_it(): pytest.xfail()",
        "subtest": GATE + SUBTEST.format("skip"),
    }
    printed = run(1, **modules)
    assert not re.search(r"\d (failed|error)", printed)
    for name in modules:
        assert re.search(rf"FAILED test_{name}\.py\S* - a skipped test fails the run", printed)


def test_expected_failure_is_counted_and_must_fail(run):
    assert "1 xfailed" in run(0, known=XFAIL.format(False))
    assert "XPASS(strict)" in run(1, known=XFAIL.format(True))


@pytest.mark.parametrize("marks", ["[]", "mark.full", "[mark.gate, mark.full(shard=1)]"])
def test_test_without_exactly_one_tier_is_refused(run, marks):
    module = f"from pytest import mark\npytestmark = {marks}\ndef test_it(): pass"
    assert "test_it needs exactly one of the markers" in run(pytest.ExitCode.USAGE_ERROR, tier=module)
