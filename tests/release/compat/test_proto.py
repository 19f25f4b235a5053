"""No released protobuf definition has disappeared or changed."""

import tempfile
import unittest
from pathlib import Path

from harness.compare import regressions
from harness.releases import NEWEST, REPOSITORY, ReleaseCase, read_json
from interfaces import proto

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


class Proto(ReleaseCase):
    releases = (NEWEST,)

    def test_definitions_are_unchanged(self):
        self.assert_compatible(regressions(read_json(self.frozen / "proto.json"), proto.describe(REPOSITORY / "proto")))


class Detection(unittest.TestCase):
    def describe(self, text):
        with tempfile.TemporaryDirectory() as root:
            Path(root, "sample.proto").write_text(text)
            return proto.describe(Path(root))

    def test_detects_planted_changes(self):
        frozen = self.describe(SAMPLE)
        for old, new in PLANTED:
            with self.subTest(old=old, new=new):
                self.assertTrue(regressions(frozen, self.describe(SAMPLE.replace(old, new))))

    def test_allows_additions(self):
        extended = SAMPLE.replace("ON = 1;", "ON = 1; ASLEEP = 2;").replace("Unused {}", "Unused { bool new = 1; }")
        self.assertEqual(regressions(self.describe(SAMPLE), self.describe(extended)), [])
