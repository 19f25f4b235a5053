"""`scripts/python-tests` isolates its workers, and passes only if every test ran and passed."""

import os
import subprocess
import tempfile
import unittest
from pathlib import Path

SCRIPT = Path(__file__).resolve().parents[2] / "scripts/python-tests"

RECORD_NAMESPACE = """
import os, pathlib, socket

def test_record():
    with socket.create_server(("127.0.0.1", 0)) as server:
        socket.create_connection(server.getsockname()).close()
    pathlib.Path(os.readlink("/proc/self/ns/net")).touch()
"""

SUBTEST = """
import unittest

class Case(unittest.TestCase):
    def test_parts(self):
        with self.subTest(part=object()):
            self.{}("planted")
        with self.subTest("passes"):
            pass
"""


class PythonTests(unittest.TestCase):
    def setUp(self):
        self.dir = Path(self.enterContext(tempfile.TemporaryDirectory()))

    def run_modules(self, status, *options, **modules):
        for name, text in modules.items():
            (self.dir / f"test_{name}.py").write_text(text)
        command = [SCRIPT, "--rootdir=.", "--confcutdir=.", *options, "."]
        result = subprocess.run(command, cwd=self.dir, capture_output=True, text=True, timeout=600)
        self.assertEqual(result.returncode, status, result.stdout + result.stderr)
        return result.stdout

    def test_each_worker_has_own_network_namespace(self):
        self.run_modules(0, "-n2", "--dist=each", namespace=RECORD_NAMESPACE)
        namespaces = {file.name for file in self.dir.glob("net:*")}
        self.assertEqual(len(namespaces - {os.readlink("/proc/self/ns/net")}), 2)

    def test_failed_subtest_fails_run(self):
        self.assertIn("AssertionError: planted", self.run_modules(1, "-n1", subtest=SUBTEST.format("fail")))

    def test_skips_fail_run(self):
        modules = {
            "module": "import pytest\npytest.importorskip('no_such_module')",
            "function": "import pytest\ndef test_it(): pytest.skip()",
            "expected": "import pytest\ndef test_it(): pytest.xfail()",
            "subtest": SUBTEST.format("skipTest"),
        }
        output = self.run_modules(1, "-n1", **modules)
        self.assertNotRegex(output, r"\d (failed|error)")
        for name in modules:
            self.assertRegex(output, rf"FAILED test_{name}\.py\S* - a skipped test fails the run")
