"""Plants markers in secret fields, calls every RPC, route and page as each role, and searches for them.

`-v` lists every marker of each leak. `--basetemp=DIR` keeps the cluster, and a list of the calls.
"""

import pytest

from tests.testbed import tools
from tests.testbed.cluster import Cluster

from . import logs, projects, search, stored
from .audit import Audit
from .conductor_urls import ConductorUrls
from .endpoints import Stage
from .fixtures import Fixtures
from .policy import Role
from .report import Report
from .sweep import Sweep

pytestmark = pytest.mark.full(shard=4)


@pytest.fixture
def cluster(pytestconfig, tmp_path):
    tools.packages("nats-server:nats-server", "xorriso:xorriso", "zstd:zstd")
    with Cluster(directory=tmp_path if pytestconfig.option.basetemp else None) as cluster:
        yield cluster


@pytest.fixture
def report(pytestconfig):
    """Prints the problems also if an error has ended the test early."""
    report = Report()
    yield report
    print(report.text(pytestconfig.get_verbosity() > 0))


@pytest.fixture
def audit(cluster):
    audit = Audit(cluster)
    yield audit
    with open(cluster.dir / "calls.txt", "w") as file:
        for it in audit.client.responses:
            outcome = b"" if it.is_ok else it.content[:300]
            print(it.request.endpoint, it.role.value, it.status, str(it.request)[:200], outcome, sep="\t", file=file)


def test_no_stored_file_has_a_private_value(cluster, report):
    stored.check_private_values(cluster, report)
    assert len(report) == 0


def test_no_role_sees_a_secret_that_is_not_its_own(audit, report):
    fixtures = Fixtures(audit)
    sweep = Sweep(fixtures)
    with sweep.following():
        fixtures.plant()
    urls = ConductorUrls(fixtures, report)

    sweep.run(Stage.READ)
    projects.check_secrets_arrive(fixtures, report)
    projects.check_reads(fixtures, report)
    # Later stages replace the planted values in the nodes.
    diagnostics = list(search.diagnostics(audit))

    diagnostics += logs.read_all(fixtures)
    logs.check_content(fixtures, report)
    logs.check_refusals(fixtures, report)

    urls.check_use()
    urls.check_expiry()

    projects.check_allocations(fixtures, report)
    sweep.compare()
    with sweep.following([Role.READER, Role.LESSEE, Role.EARLIER]):
        sweep.run(Stage.EDIT)
        projects.rebuild_as_new_lessee(fixtures)
        sweep.run(Stage.PROVISION)

    sweep.run(Stage.READ, [Role.READER, Role.LESSEE], ["handed-over", "handed-over-failed"])

    sweep.run(Stage.REMOVE)

    audit.cluster.check_servers()
    diagnostics += search.diagnostics(audit)
    search.check_encodings(audit, report)
    search.search_responses(audit, report)
    search.search_diagnostics(audit, diagnostics, report)
    search.compare_pairs(sweep.pairs, report)
    search.check_coverage(audit, report)
    urls.check_secrecy(diagnostics)
    rpcs = len({it.name for it in audit.endpoints if it.rpc})
    routes = sum(not it.rpc for it in audit.endpoints)
    print(f"{len(audit.markers)} markers, {len(audit.client.responses)} calls of {rpcs} RPCs and {routes} routes")
    print(f"{len(Role)} roles, {len(sweep.pairs)} comparisons, {urls.guesses} guessed URLs")
    assert len(report) == 0
