"""Runs the API tests of ironic-tempest-plugin and compares the failures with tempest-known-failures.

Each worker process runs whole test classes against its own `bessemer dev`, because some tests assume that no other
client creates resources. The tests are unmodified, except that they poll more often.

Three groups of tests skip themselves, as they do with a standalone Ironic: VIFs (need Neutron), graphical consoles
(need a VNC proxy) and RBAC (need a server that validates tokens). Any other skip fails the run.
"""

import argparse
import collections
import contextlib
import dataclasses
import importlib
import json
import multiprocessing
import os
import pathlib
import queue
import re
import signal
import sys
import tempfile
import unittest
from collections.abc import Callable, Iterator
from typing import Any, Literal

import tempest_identity
from tests.testbed.cluster import Cluster
from tests.testbed.processes import die_with_parent

PACKAGE = "ironic_tempest_plugin.tests.api"
KNOWN_FAILURES = pathlib.Path(__file__).with_name("tempest-known-failures")
EXPECTED_SKIPS = re.compile(r"^rbac_defaults\.|\.(TestNodesVif|TestGraphicalConsole|TestNodeGraphicalConsole)\.")
POLL_SECONDS = 0.05
LOGGED_REQUESTS = 40

CONFIG = """
[DEFAULT]
log_file = {home}/tempest.log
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


def discover(home: pathlib.Path) -> list[unittest.TestCase]:
    """Configures tempest and imports the tests, once for all workers."""
    (home / "tempest.conf").write_text(CONFIG.format(home=home))
    (home / "accounts.yaml").write_text(json.dumps(ACCOUNTS))
    os.environ.update(TEMPEST_CONFIG_DIR=str(home), TEMPEST_CONFIG="tempest.conf")
    # Tempest loads its configuration lazily; the workers override options, which must be registered by then.
    importlib.import_module("tempest.config").CONF.get("identity")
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


@contextlib.contextmanager
def bessemer(home: pathlib.Path, log: pathlib.Path) -> Iterator[str]:
    """Runs `bessemer dev` and yields the URL of its REST API."""
    # `bessemer dev` configures itself, by default without TLS.
    with Cluster(directory=home, tls=False) as cluster:
        (home / "dev.log").symlink_to(log.resolve())
        log.write_text("")
        cluster.start_dev()
        yield cluster.rest_url
        cluster.check_servers()


def work(
    home: pathlib.Path,
    options: argparse.Namespace,
    classes: list[list[unittest.TestCase]],
    pending: "multiprocessing.Queue[int | None]",
    results: "multiprocessing.Queue[list[Outcome]]",
) -> None:
    """Runs the classes whose indices it takes from `pending`, until it takes `None`."""
    die_with_parent()
    os.setpgid(0, 0)
    home.mkdir()
    log = (options.log or home.parent) / f"{home.name}.server.log"
    requests: collections.deque[str] = collections.deque(maxlen=LOGGED_REQUESTS)
    instrument(requests)
    with contextlib.nullcontext(options.url) if options.url else bessemer(home, log) as url:
        # Not an exception: the running test would catch it as its own failure.
        signal.signal(signal.SIGTERM, signal.SIG_DFL)
        config = importlib.import_module("oslo_config.cfg").CONF
        config.set_override("uri_v3", tempest_identity.serve(url), group="identity")
        config.set_override("lock_path", str(home), group="oslo_concurrency")
        while (index := pending.get()) is not None:
            requests.clear()
            recorder = Recorder(classes[index], requests)
            unittest.TestSuite(classes[index]).run(recorder)
            results.put(list(recorder.outcomes.values()))


def run(home: pathlib.Path, options: argparse.Namespace, tests: list[unittest.TestCase]) -> list[Outcome]:
    by_class = collections.defaultdict(list)
    for test in tests:
        by_class[type(test)].append(test)
    classes = sorted(by_class.values(), key=len, reverse=True)
    count = 1 if options.url else min(options.workers, len(classes))

    context = multiprocessing.get_context("fork")
    pending: multiprocessing.Queue[int | None] = context.Queue()
    results: multiprocessing.Queue[list[Outcome]] = context.Queue()
    workers = [
        context.Process(target=work, args=(home / f"worker-{number}", options, classes, pending, results))
        for number in range(count)
    ]
    finished: list[list[Outcome]] = []
    try:
        for worker in workers:
            worker.start()
        for index in [*range(len(classes)), *[None] * count]:
            pending.put(index)
        while len(finished) < len(classes) or any(worker.is_alive() for worker in workers):
            with contextlib.suppress(queue.Empty):
                finished.append(results.get(timeout=0.2))
            if any(worker.exitcode for worker in workers):
                break
        if any(worker.exitcode for worker in workers):
            sys.exit("a worker failed")
    finally:
        for worker in workers:
            if worker.pid and worker.is_alive():
                # The worker's process group includes its server.
                with contextlib.suppress(ProcessLookupError):
                    os.killpg(worker.pid, signal.SIGKILL)
                worker.kill()
                worker.join()
    return sorted((outcome for outcomes in finished for outcome in outcomes), key=lambda outcome: outcome.test)


def read_known_failures(tests: list[unittest.TestCase]) -> set[str]:
    valid = {test_id(test) for test in tests}
    valid |= {name.rpartition(".")[0] + ".tearDownClass" for name in valid}
    known = set()
    for number, line in enumerate(KNOWN_FAILURES.read_text().splitlines(), 1):
        fields = line.split(maxsplit=1)
        if not fields or fields[0].startswith("#"):
            continue
        if len(fields) < 2 or fields[0] not in valid:
            sys.exit(f"{KNOWN_FAILURES}:{number}: expected the id of an existing test, then a reason")
        known.add(fields[0])
    return known


def summarize(traceback: str) -> str:
    """Returns the first exception of a traceback on one line."""
    match = re.search(r"^  File .*\n(?: .*\n)*(\S.*(?:\nDetails: .*)?)", traceback, re.MULTILINE)
    return " ".join((match[1] if match else traceback).split())[:300]


def report(outcomes: list[Outcome], known: set[str], log: pathlib.Path | None) -> bool:
    """Prints the unexpected outcomes and the counts. Returns whether all outcomes were expected."""
    unexpected = []
    for outcome in outcomes:
        if outcome.status == "failed":
            if log:
                (log / f"{outcome.test}.log").write_text(f"{outcome.requests}\n\n{outcome.detail}")
            if outcome.test not in known:
                unexpected.append(f"FAILED {outcome.test}\n    {summarize(outcome.detail)}")
        elif outcome.status == "skipped" and not EXPECTED_SKIPS.search(outcome.test):
            unexpected.append(f"SKIPPED {outcome.test}\n    {outcome.detail}")
        elif outcome.test in known:
            unexpected.append(f"{outcome.status.upper()} {outcome.test}\n    remove it from {KNOWN_FAILURES.name}")
    for line in unexpected:
        print(line)
    skips = collections.Counter(outcome.detail for outcome in outcomes if outcome.status == "skipped")
    for reason, count in skips.most_common():
        print(f"skipped {count}: {reason}")
    counts = collections.Counter(outcome.status for outcome in outcomes)
    print(
        f"{counts['passed']} passed, {counts['failed']} failed, {counts['skipped']} skipped;",
        f"{len(unexpected)} unexpected",
    )
    return not unexpected


def main() -> int:
    parser = argparse.ArgumentParser(prog="run-tempest", description=__doc__)
    parser.add_argument("regex", nargs="?", default="", type=re.compile, help="run only tests whose id matches")
    parser.add_argument(
        "--log",
        type=pathlib.Path,
        metavar="DIRECTORY",
        help="keep each failed test's traceback, last requests and responses, and the servers' logs",
    )
    parser.add_argument("--workers", type=int, default=4, metavar="N", help="parallel workers (default: 4)")
    parser.add_argument("--url", help="test this running server, such as a real Ironic, with one worker")
    options = parser.parse_args()
    if options.workers < 1:
        parser.error("--workers must be at least 1")
    signal.signal(signal.SIGTERM, lambda number, _frame: sys.exit(128 + number))

    with tempfile.TemporaryDirectory(prefix="tempest-") as directory:
        home = pathlib.Path(directory)
        tests = discover(home)
        known = read_known_failures(tests)
        selected = [test for test in tests if options.regex.search(test_id(test))]
        if not selected:
            parser.error("no test matches the regex")
        if options.log:
            options.log.mkdir(parents=True, exist_ok=True)
            for stale in options.log.glob("admin.test_*.log"):
                stale.unlink()
        return 0 if report(run(home, options, selected), known, options.log) else 1


if __name__ == "__main__":
    sys.exit(main())
