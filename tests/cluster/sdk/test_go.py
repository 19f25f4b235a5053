"""protoc generates Go from every proto, without `M` mappings."""

import pytest

from tests.testbed import tools
from tests.testbed.cluster import REPOSITORY
from tests.testbed.processes import run

pytestmark = pytest.mark.full(shard=4)

PROTOS = REPOSITORY / "proto"
PACKAGES = {"bessemer/v1": "bessemerv1", "bessemer/raft/v1": "raftv1"}


def test_protoc_generates_messages_and_services(tmp_path):
    tools.packages("protoc-gen-go:protoc-gen-go", "protoc-gen-go-grpc:protoc-gen-go-grpc")
    tools.packages("protoc:protobuf-compiler", "/usr/include/google/protobuf/descriptor.proto:libprotobuf-dev")
    sources = sorted(PROTOS.glob("bessemer/**/*.proto"))
    run("protoc", f"-I{PROTOS}", f"--go_out={tmp_path}", f"--go-grpc_out={tmp_path}", *sources)
    for source in sources:
        directory = str(source.parent.relative_to(PROTOS))
        suffixes = [".pb.go", "_grpc.pb.go"] if "\nservice " in source.read_text() else [".pb.go"]
        for suffix in suffixes:
            generated = tmp_path / directory / (source.stem + suffix)
            assert f"package {PACKAGES[directory]}" in generated.read_text().splitlines()
