"""Clients for the test cluster: the `bessemer` command and the Ironic REST API."""

import http.client
import json
import os
import subprocess
import time
import uuid
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from common import Failure
from layout import GRPC_PORTS, HOST, MEMBERS, REST_PORTS, url

CLI_TIMEOUT = 90
REST_TIMEOUT = 30


class Cli:
    """Runs one build's `bessemer` command. Never retries: failover is the command's job."""

    def __init__(self, programs: Path, home: Path) -> None:
        self._program = programs / "bessemer"
        self._env = {
            "PATH": os.environ["PATH"],
            "BESSEMER_ACTOR": "upgrade-test",
            "BESSEMER_CONTEXTS_FILE": str(home / "contexts.toml"),
        }

    def run(self, *arguments: str, members: Sequence[int] = MEMBERS) -> str:
        """Returns the standard output of a command that must succeed."""
        description = f"bessemer {' '.join(arguments)}"
        try:
            result = subprocess.run(
                [self._program, *arguments],
                env=self._env | {"BESSEMER_API": ",".join(url(GRPC_PORTS[member]) for member in members)},
                stdin=subprocess.DEVNULL,
                capture_output=True,
                text=True,
                timeout=CLI_TIMEOUT,
            )
        except subprocess.TimeoutExpired:
            raise Failure(f"{description}: no result after {CLI_TIMEOUT} s") from None
        if result.returncode != 0:
            output = (result.stderr.strip() or result.stdout.strip())[-600:]
            raise Failure(f"{description}: exit status {result.returncode}: {output}")
        return result.stdout

    def json(self, *arguments: str, members: Sequence[int] = MEMBERS) -> Any:
        return json.loads(self.run(*arguments, "-o", "json", members=members))


def rest(method: str, path: str, body: object = None, members: Sequence[int] = MEMBERS) -> Any:
    """Sends a REST request that must succeed.

    After a connection error or a 503, retries on the next member with the same request id, as the API documents.
    """
    headers = {
        "Content-Type": "application/json",
        "X-OpenStack-Ironic-API-Version": "1.115",
        "X-Request-Id": str(uuid.uuid4()),
    }
    deadline = time.monotonic() + REST_TIMEOUT
    while True:
        for member in members:
            connection = http.client.HTTPConnection(HOST, REST_PORTS[member], timeout=REST_TIMEOUT)
            try:
                connection.request(method, path, None if body is None else json.dumps(body), headers)
                response = connection.getresponse()
                content = response.read().decode()
            except (ConnectionError, TimeoutError, http.client.IncompleteRead) as error:
                problem = f"{method} {path} on member {member}: {error!r}"
                continue
            finally:
                connection.close()
            if response.status < 300:
                return json.loads(content or "null")
            problem = f"{method} {path} on member {member}: status {response.status}: {content[:600]}"
            if response.status != http.HTTPStatus.SERVICE_UNAVAILABLE:
                raise Failure(problem)
        if time.monotonic() > deadline:
            raise Failure(problem)
        time.sleep(0.1)


def rotated_members(offset: int) -> Sequence[int]:
    """All members, starting at a different one for each offset, so that each member receives requests."""
    first = offset % len(MEMBERS)
    return MEMBERS[first:] + MEMBERS[:first]
