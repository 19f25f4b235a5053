"""Runs the API tests of ironic-tempest-plugin against a server, and writes the outcome of each as JSON.

    tempest_runner.py URL OUTPUT [REGEX]

Runs in Tempest's environment. The tests run one at a time, because some assume that no other client creates resources.
They are unmodified, except that they poll more often.
"""

import collections
import dataclasses
import http.server
import importlib
import json
import os
import pathlib
import re
import sys
import tempfile
import threading
import unittest
from collections.abc import Callable, Iterator
from typing import Any, Literal

PACKAGE = "ironic_tempest_plugin.tests.api"
POLL_SECONDS = 0.05
LOGGED_REQUESTS = 40

CONFIG = """
[DEFAULT]
log_file = {home}/tempest.log
[oslo_concurrency]
lock_path = {home}
[identity]
uri_v3 = {identity_url}
[auth]
use_dynamic_credentials = false
test_accounts_file = {home}/accounts.yaml
[service_available]
ironic = true
cinder = false
glance = false
neutron = false
nova = false
swift = false
[enforce_scope]
ironic = false
[compute]
# The baremetal client takes its timeout for state changes from this section.
build_timeout = 10
[baremetal]
driver = fake-hardware
max_microversion = latest
enabled_hardware_types = fake-hardware,ipmi
power_timeout = 10
unprovision_timeout = 10
"""

ACCOUNTS = [
    {"username": "admin", "password": "unchecked", "project_name": "admin", "roles": ["admin"]},
    {"username": "system", "password": "unchecked", "system": "all", "roles": ["admin"]},
]

Status = Literal["passed", "failed", "skipped"]


@dataclasses.dataclass
class Outcome:
    test: str
    status: Status = "passed"
    detail: str = ""
    requests: str = ""


def test_id(test: unittest.TestCase) -> str:
    """Returns `admin.MODULE.CLASS.METHOD`, without tempest's list of attributes."""
    return test.id().removeprefix(f"{PACKAGE}.").partition("[")[0]


class Recorder(unittest.TestResult):
    """Collects the outcomes of one class's tests, and the last requests of those that fail."""

    def __init__(self, tests: list[unittest.TestCase], requests: collections.deque[str]) -> None:
        super().__init__()
        self.outcomes = {test_id(test): Outcome(test_id(test)) for test in tests}
        self.requests = requests

    def affected(self, test: unittest.TestCase) -> list[Outcome]:
        """Maps the placeholders that unittest reports for class fixtures to outcomes."""
        name = test_id(test)
        if name.startswith("setUpClass "):
            return list(self.outcomes.values())
        if name.startswith("tearDownClass "):
            name = next(iter(self.outcomes)).rpartition(".")[0] + ".tearDownClass"
        return [self.outcomes.setdefault(name, Outcome(name))]

    def stopTest(self, test: unittest.TestCase) -> None:
        self.requests.clear()

    def addError(self, test: unittest.TestCase, err: Any) -> None:
        super().addError(test, err)
        for outcome in self.affected(test):
            outcome.status = "failed"
            outcome.detail += self.errors[-1][1]
            outcome.requests = "\n".join(self.requests)

    def addFailure(self, test: unittest.TestCase, err: Any) -> None:
        self.addError(test, err)

    def addSubTest(self, test: unittest.TestCase, subtest: unittest.TestCase, err: Any) -> None:
        if err is not None:
            self.addError(test, err)

    def addSkip(self, test: unittest.TestCase, reason: str) -> None:
        for outcome in self.affected(test):
            outcome.status, outcome.detail = "skipped", reason


def flatten(suite: unittest.TestSuite) -> Iterator[unittest.TestCase]:
    for item in suite:
        if isinstance(item, unittest.TestSuite):
            yield from flatten(item)
        else:
            yield item


def discover(home: pathlib.Path, identity_url: str) -> list[unittest.TestCase]:
    """Configures tempest and imports the tests."""
    (home / "tempest.conf").write_text(CONFIG.format(home=home, identity_url=identity_url))
    (home / "accounts.yaml").write_text(json.dumps(ACCOUNTS))
    os.environ.update(TEMPEST_CONFIG_DIR=str(home), TEMPEST_CONFIG="tempest.conf")
    directory = pathlib.Path(importlib.import_module(PACKAGE).__path__[0])
    loader = unittest.TestLoader()
    suite = loader.discover(str(directory), top_level_dir=str(directory.parents[2]))
    if loader.errors:
        sys.exit("\n".join(map(str, loader.errors)))
    return list(flatten(suite))


def instrument(requests: collections.deque[str]) -> None:
    """Shortens tempest's poll interval, which the tests set in whole seconds, and records its requests."""
    utilities: Any = importlib.import_module("tempest.lib.common.utils.test_utils")
    client = importlib.import_module("ironic_tempest_plugin.services.baremetal.base").BaremetalClient
    call_until_true, raw_request = utilities.call_until_true, client.raw_request

    def poll(function: Callable[..., bool], duration: float, _interval: float, *args: Any, **kwargs: Any) -> Any:
        return call_until_true(function, duration, POLL_SECONDS, *args, **kwargs)

    def record(self: Any, url: str, method: str, headers: Any = None, body: Any = None, **kwargs: Any) -> Any:
        response, content = raw_request(self, url, method, headers=headers, body=body, **kwargs)
        version = (headers or {}).get(self.api_microversion_header_name, "no version")
        entry = f"> {method} {url} [{version}] {body or ''}\n< {response.status} {content.decode(errors='replace')}"
        # Polling would otherwise displace the requests before it.
        if method != "GET" or not requests or requests[-1] != entry:
            requests.append(entry)
        return response, content

    utilities.call_until_true, client.raw_request = poll, record


def serve_identity(baremetal_url: str) -> str:
    """Issues a token for any credentials, and returns the identity API's URL.

    Tempest needs a token and a catalog even if the server checks neither.
    """
    domain = {"id": "default", "name": "Default"}
    endpoint = {"id": "baremetal", "interface": "public", "region": "RegionOne", "url": baremetal_url}
    token = {
        "expires_at": "2999-01-01T00:00:00.000000Z",
        "user": {"id": "admin", "name": "admin", "domain": domain},
        "project": {"id": "admin", "name": "admin", "domain": domain},
        "roles": [{"id": "admin", "name": "admin"}],
        "catalog": [{"type": "baremetal", "name": "baremetal", "endpoints": [endpoint]}],
    }
    body = json.dumps({"token": token}).encode()

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            self.rfile.read(int(self.headers.get("Content-Length", 0)))
            self.send_response(201)
            self.send_header("X-Subject-Token", "unchecked")
            self.send_header("Content-Type", "application/json")
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        def log_message(self, format: str, *args: object) -> None:
            pass

    server = http.server.HTTPServer(("127.0.0.1", 0), Handler)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return f"http://127.0.0.1:{server.server_port}/v3"


def main(url: str, output: str, regex: str = "") -> None:
    requests: collections.deque[str] = collections.deque(maxlen=LOGGED_REQUESTS)
    classes = collections.defaultdict(list)
    outcomes: dict[str, object] = {}
    with tempfile.TemporaryDirectory(prefix="tempest-") as home:
        for test in discover(pathlib.Path(home), serve_identity(url)):
            if re.search(regex, test_id(test)):
                classes[type(test)].append(test)
        instrument(requests)
        for tests in classes.values():
            requests.clear()
            recorder = Recorder(tests, requests)
            unittest.TestSuite(tests).run(recorder)
            outcomes |= {name: dataclasses.asdict(outcome) for name, outcome in recorder.outcomes.items()}
    pathlib.Path(output).write_text(json.dumps(outcomes, indent=2))


if __name__ == "__main__":
    main(*sys.argv[1:])
