"""No released protobuf definition has disappeared or changed."""

import tempfile
from pathlib import Path

import pytest

from tests.testbed.cluster import REPOSITORY

from .checks import assert_compatible, for_releases
from .harness.compare import regressions
from .harness.releases import NEWEST, read_json
from .interfaces import proto

pytestmark = [pytest.mark.gate, pytest.mark.parallel]

SAMPLE = """
syntax = "proto3";
package sample;
enum Power { OFF = 0; ON = 1; }
message Unused {}
message Node {
  string name = 1;
  optional uint32 cpus = 2;
  repeated string traits = 3;
  map<string, string> labels = 4;
  oneof boot { string iso = 5; string kernel = 6; }
  message Port { bytes address = 1; }
}
service Nodes {
  rpc Get(Node) returns (Node);
  rpc Watch(Node) returns (stream Node);
}
"""

PLANTED = (
    ("string name = 1;", ""),
    ("string name", "bytes name"),
    ("string name", "string label"),
    ("name = 1", "name = 9"),
    ("optional uint32", "uint32"),
    ("repeated string", "string"),
    ("map<string, string>", "map<string, int32>"),
    ("string kernel = 6; }", "} string kernel = 6;"),
    ("bytes address", "string address"),
    ("message Unused {}", ""),
    ("ON = 1;", ""),
    ("ON = 1", "ON = 2"),
    ("service Nodes", "service Machines"),
    ("rpc Get(Node) returns (Node);", ""),
    ("Get(Node)", "Get(Unused)"),
    ("Get(Node)", "Get(stream Node)"),
    ("returns (Node)", "returns (Unused)"),
    ("(stream Node)", "(Node)"),
)


@for_releases(NEWEST)
def test_definitions_are_unchanged(frozen):
    assert_compatible(regressions(read_json(frozen / "proto.json"), proto.describe(REPOSITORY / "proto")))


def describe(text):
    with tempfile.TemporaryDirectory() as root:
        Path(root, "sample.proto").write_text(text)
        return proto.describe(Path(root))


@pytest.mark.parametrize(("old", "new"), PLANTED)
def test_detects_planted_changes(old, new):
    assert regressions(describe(SAMPLE), describe(SAMPLE.replace(old, new)))


def test_allows_additions():
    extended = SAMPLE.replace("ON = 1;", "ON = 1; ASLEEP = 2;").replace("Unused {}", "Unused { bool new = 1; }")
    assert regressions(describe(SAMPLE), describe(extended)) == []
