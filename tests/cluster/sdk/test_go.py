"""protoc generates Go from every proto, without `M` mappings."""

import tempfile
import unittest
from pathlib import Path

from tests.testbed.cluster import REPOSITORY
from tests.testbed.processes import run

PROTOS = REPOSITORY / "proto"
PACKAGES = {"bessemer/v1": "bessemerv1", "bessemer/raft/v1": "raftv1"}


class Go(unittest.TestCase):
    def test_protoc_generates_messages_and_services(self):
        output = Path(self.enterContext(tempfile.TemporaryDirectory()))
        sources = sorted(PROTOS.glob("bessemer/**/*.proto"))
        run("protoc", f"-I{PROTOS}", f"--go_out={output}", f"--go-grpc_out={output}", *sources)
        for source in sources:
            directory = str(source.parent.relative_to(PROTOS))
            suffixes = [".pb.go", "_grpc.pb.go"] if "\nservice " in source.read_text() else [".pb.go"]
            for suffix in suffixes:
                generated = output / directory / (source.stem + suffix)
                self.assertIn(f"package {PACKAGES[directory]}", generated.read_text().splitlines())
