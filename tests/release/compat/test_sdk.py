"""No released name or signature of the Python SDK has disappeared or changed."""

import tempfile
import unittest
from pathlib import Path

from harness.releases import NEWEST, REPOSITORY, ReleaseCase, read_json
from interfaces import sdk

SAMPLE = """
class Refused(Exception): ...
class Client:
    def __init__(self, urls: list[str], *, token: str | None = None):
        self.nodes = NodeStub()
    def wait(self, node: str, state: str, seconds: float = 1) -> Node: ...
"""

BREAKING = (
    ("class Refused", "class Denied"),
    ("(Exception)", ""),
    ("def wait", "def wait_for"),
    ("def wait", "async def wait"),
    ("self.nodes", "self._nodes"),
    ("NodeStub", "PortStub"),
    ("token:", "secret:"),
    ("str | None", "str"),
    ("node: str, state: str", "state: str, node: str"),
    ("node: str, state: str", "node: str, /, state: str"),
    ("seconds: float = 1", "*, seconds: float = 1"),
    ("seconds: float = 1", "seconds: float"),
    ("*, token", "*, region: str, token"),
    ("-> Node", "-> None"),
)

COMPATIBLE = (
    ("*, token", "*, region: str = '', token"),
    ("node: str", "node: str | UUID"),
    ("class Refused(Exception): ...", "class Denied(Exception): ...\nRefused = Denied"),
)


class Sdk(ReleaseCase):
    releases = (NEWEST,)

    def test_names_and_signatures_are_unchanged(self):
        current = sdk.describe(REPOSITORY / "sdk/python/bessemer")
        self.assert_compatible(sdk.regressions(read_json(self.frozen / "sdk.json"), current))


class Detection(unittest.TestCase):
    def describe(self, text):
        with tempfile.TemporaryDirectory() as package:
            Path(package, "__init__.py").write_text("from .a import Client, Refused\n__all__ = ['Client', 'Refused']")
            Path(package, "a.py").write_text(text)
            return sdk.describe(Path(package))

    def test_detects_only_breaking_changes(self):
        frozen = self.describe(SAMPLE)
        for old, new in BREAKING + COMPATIBLE:
            with self.subTest(old=old, new=new):
                problems = sdk.regressions(frozen, self.describe(SAMPLE.replace(old, new)))
                self.assertEqual(bool(problems), (old, new) in BREAKING, problems)
