"""No released name or signature of the Python SDK has disappeared or changed."""

import tempfile
from pathlib import Path

import pytest

from tests.testbed.cluster import REPOSITORY

from .checks import assert_compatible, for_releases
from .harness.releases import NEWEST, read_json
from .interfaces import sdk

pytestmark = [pytest.mark.gate, pytest.mark.parallel]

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


@for_releases(NEWEST)
def test_names_and_signatures_are_unchanged(frozen):
    current = sdk.describe(REPOSITORY / "sdk/python/bessemer")
    assert_compatible(sdk.regressions(read_json(frozen / "sdk.json"), current))


def describe(text):
    with tempfile.TemporaryDirectory() as package:
        Path(package, "__init__.py").write_text("from .a import Client, Refused\n__all__ = ['Client', 'Refused']")
        Path(package, "a.py").write_text(text)
        return sdk.describe(Path(package))


@pytest.mark.parametrize(("old", "new"), BREAKING + COMPATIBLE)
def test_detects_only_breaking_changes(old, new):
    problems = sdk.regressions(describe(SAMPLE), describe(SAMPLE.replace(old, new)))
    assert bool(problems) == ((old, new) in BREAKING), problems
