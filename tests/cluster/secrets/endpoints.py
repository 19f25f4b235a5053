"""Lists every RPC from the .proto files, and every route and page from the tables in the source."""

import re
import sys
from dataclasses import dataclass
from enum import Enum
from pathlib import Path
from typing import Any

from google.protobuf import descriptor_pb2, descriptor_pool

from tests.testbed.checks import check
from tests.testbed.cluster import CACHE, REPOSITORY
from tests.testbed.processes import run

API = REPOSITORY / "services/api/src"
ROUTE = re.compile(r'^\s*(GET|HEAD|POST|PUT|PATCH|DELETE)\s+"(/[^"]*)"\s+(\w+)\s*=>', re.MULTILINE)
GRPC_LISTENERS = ("api", "conductor", CACHE)
REST, DASHBOARD = "api/http", "dashboard"


class Stage(Enum):
    """Calls run in this order, so that none destroys a fixture that an earlier stage needs."""

    READ = "reads"
    EDIT = "edits"
    #: Also every mutation that the patterns below do not know.
    PROVISION = "provisioning"
    REMOVE = "removals"


REMOVES = re.compile(r"Delete|Evict|Remove|Revoke|Retire|Forget|Drain|^DELETE (?!.*/maintenance$)")
EDITS = re.compile(
    r"/(Set|Update|Preview|Plan|Compare|Probe|Prepare|Verify|Pin|Find|Open|Backup|Report|Create(?!Rollout))\w*$"
    r"|^(GET|PATCH) |^(PUT|POST|DELETE) /v1/(?!.*/provision$)|/edit$"
)


@dataclass(frozen=True)
class Endpoint:
    listener: str
    #: `bessemer.v1.NodeService/GetNode`, or `GET /v1/nodes/{node}`.
    name: str
    is_read: bool
    is_stream: bool
    #: The protobuf descriptor of an RPC.
    rpc: Any = None

    def __str__(self) -> str:
        return f"{self.name.removeprefix('bessemer.v1.')} ({self.listener})"

    @property
    def stage(self) -> Stage:
        if self.is_read:
            return Stage.READ
        if REMOVES.search(self.name):
            return Stage.REMOVE
        return Stage.EDIT if EDITS.search(self.name) else Stage.PROVISION


def rpcs(directory: Path) -> list[Endpoint]:
    """Returns each RPC once for each gRPC listener, because any of them might serve it."""
    protos, output = REPOSITORY / "proto", directory / "descriptors"
    options = [f"-I{protos}", "--include_imports", f"--descriptor_set_out={output}"]
    run(sys.executable, "-m", "grpc_tools.protoc", *options, *sorted(protos.rglob("*.proto")))
    pool = descriptor_pool.DescriptorPool()
    methods = []
    for file in descriptor_pb2.FileDescriptorSet.FromString(output.read_bytes()).file:
        services = pool.AddSerializedFile(file.SerializeToString()).services_by_name
        methods += [method for service in services.values() for method in service.methods]
    source = "".join(path.read_text() for path in protos.rglob("*.proto"))
    reads = set(re.findall(r"rpc (\w+)\([^{]*\{[^}]*PERMISSION_READ", source))
    return [
        Endpoint(listener, f"{it.containing_service.full_name}/{it.name}", it.name in reads, it.server_streaming, it)
        for it in methods
        for listener in GRPC_LISTENERS
    ]


def routes() -> list[Endpoint]:
    endpoints = []
    for listener, table in (REST, API / "rest/routes.rs"), (DASHBOARD, API / "dashboard/mod.rs"):
        source = table.read_text()
        rows = ROUTE.findall(source)
        entries = sum(block.count("=>") for block in re.findall(r"routes! \{(.*?)\n    \}", source, re.DOTALL))
        check(0 < len(rows) == entries, f"parsed {len(rows)} of the {entries} routes in {table}")
        for method, path, need in rows:
            is_read = method == "GET" and need.startswith(("Read", "Public"))
            endpoints.append(Endpoint(listener, f"{method} {path}", is_read, path.endswith("/live")))
    return endpoints


def node_actions() -> list[str]:
    """Returns the values of `{action}` in the dashboard's paths for nodes."""
    states = (REPOSITORY / "crates/domain/src/node/provision_state.rs").read_text()
    variants = re.findall(r"^    (\w+),$", states.partition("pub enum Verb {")[2].partition("\n}")[0], re.MULTILINE)
    verbs = [re.sub(r"\B(?=[A-Z])", "_", it).lower() for it in variants]
    others = re.findall(r'Self::\w+ => "([a-z-]+)",', (API / "dashboard/node/verb.rs").read_text())
    check("deploy" in verbs and "reboot" in others, "cannot parse the dashboard's actions")
    return sorted(verbs + others, key=lambda action: action == "delete")
