"""Plants markers in secret fields, calls every RPC, route and page as each role, and searches for them."""

import argparse
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.testbed.cluster import Cluster

from . import logs, projects, search, stored
from .conductor_urls import ConductorUrls
from .endpoints import Stage
from .fixtures import Fixtures
from .policy import Role
from .report import Report
from .site import Site
from .sweep import Sweep


def main() -> int:
    parser = argparse.ArgumentParser(prog="tests/cluster/secrets/run", description=__doc__)
    parser.add_argument("--verbose", action="store_true", help="list every marker of each leak")
    parser.add_argument(
        "--keep", type=Path, metavar="DIR", help="keep the cluster and a list of the calls in a new DIR"
    )
    options = parser.parse_args()
    if options.keep and options.keep.exists():
        parser.error(f"{options.keep} exists")
    report = Report()
    with Cluster(directory=options.keep and options.keep.resolve()) as cluster:
        site = Site(cluster)
        try:
            test(site, report)
        except BaseException:
            report.print(options.verbose)
            raise
        finally:
            if options.keep:
                write_calls(site, cluster.dir / "calls.txt")
    try:
        stored.check_private_values(report)
    finally:
        report.print(options.verbose)
    print(f"\nFAILED: {len(report)} problems" if report else "ok")
    return 1 if report else 0


def test(site: Site, report: Report) -> None:
    fixtures = Fixtures(site)
    sweep = Sweep(fixtures)
    with phase(site, "planting"), sweep.following():
        fixtures.plant()
    urls = ConductorUrls(fixtures, report)
    with phase(site, Stage.READ.value):
        sweep.run(Stage.READ)
        projects.check_secrets_arrive(fixtures, report)
        projects.check_reads(fixtures, report)
        # Later stages replace the planted values in the nodes.
        diagnostics = list(search.diagnostics(site))
    with phase(site, "logs of operations"):
        diagnostics += logs.read_all(fixtures)
        logs.check_content(fixtures, report)
        logs.check_refusals(fixtures, report)
    with phase(site, "conductor URLs"):
        urls.check_use()
        urls.check_expiry()
    with phase(site, "other projects"):
        projects.check_allocations(fixtures, report)
        sweep.compare()
    with sweep.following([Role.READER, Role.LESSEE, Role.EARLIER]):
        with phase(site, Stage.EDIT.value):
            sweep.run(Stage.EDIT)
        with phase(site, Stage.PROVISION.value):
            projects.rebuild_as_new_lessee(fixtures)
            sweep.run(Stage.PROVISION)
    with phase(site, "reads after mutations"):
        sweep.run(Stage.READ, [Role.READER, Role.LESSEE], ["handed-over", "handed-over-failed"])
    with phase(site, Stage.REMOVE.value):
        sweep.run(Stage.REMOVE)
    with phase(site, "search"):
        site.cluster.check_servers()
        diagnostics += search.diagnostics(site)
        search.check_encodings(site, report)
        search.search_responses(site, report)
        search.search_diagnostics(site, diagnostics, report)
        search.compare_pairs(sweep.pairs, report)
        search.check_coverage(site, report)
        urls.check_secrecy(diagnostics)
    rpcs = len({it.name for it in site.endpoints if it.rpc})
    routes = sum(not it.rpc for it in site.endpoints)
    print(f"{len(site.markers)} markers, {len(site.client.responses)} calls of {rpcs} RPCs and {routes} routes")
    print(f"{len(Role)} roles, {len(sweep.pairs)} comparisons, {urls.guesses} guessed URLs")


@contextmanager
def phase(site: Site, name: str) -> Iterator[None]:
    start, calls = time.monotonic(), len(site.client.responses)
    yield
    print(f"{name}: {len(site.client.responses) - calls} calls, {time.monotonic() - start:.1f} s")


def write_calls(site: Site, path: Path) -> None:
    with open(path, "w") as file:
        for it in site.client.responses:
            outcome = b"" if it.is_ok else it.content[:300]
            print(it.request.endpoint, it.role.value, it.status, str(it.request)[:200], outcome, sep="\t", file=file)


if __name__ == "__main__":
    sys.exit(main())
