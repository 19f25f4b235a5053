"""Another user, who keeps changing one node. It is a process, so that the benchmark's own work cannot delay it."""

import json
import select
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from typing import TYPE_CHECKING

from tests.testbed.checks import check
from tests.testbed.cluster import REPOSITORY

from .connection import Connection

# The process starts for each row, and so does without the slow import of gRPC.
if TYPE_CHECKING:
    from .host import Login

NODE = "bystander"
PAUSE_SECONDS = 0.02

# A start and an end, by `time.monotonic`, which all processes share.
Span = tuple[float, float]


@contextmanager
def writing(login: "Login") -> Iterator[list[Span]]:
    """Writes during the block. Afterwards, the list has the span of each write."""
    command = [sys.executable, "-m", __name__, login.address, login.ca_file]
    spans: list[Span] = []
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, cwd=REPOSITORY) as process:
        assert process.stdin and process.stdout
        print(login.token, file=process.stdin, flush=True)
        check(process.stdout.readline(), "the concurrent writer did not start")
        try:
            yield spans
        finally:
            report, _ = process.communicate()
        check(process.returncode == 0, "a concurrent write has failed")
        spans.extend((start, end) for start, end in json.loads(report))


def main(host: str, ca_file: str) -> None:
    rest = Connection.rest(host, ca_file, input())

    def write() -> Span:
        start = time.monotonic()
        rest.json("PATCH", f"/v1/nodes/{NODE}", [{"op": "add", "path": "/description", "value": str(start)}])
        return start, time.monotonic()

    write()
    print("ready", flush=True)
    spans = [write()]
    while not select.select([sys.stdin], [], [], PAUSE_SECONDS)[0]:
        spans.append(write())
    print(json.dumps(spans))


if __name__ == "__main__":
    main(*sys.argv[1:])
