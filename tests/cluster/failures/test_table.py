"""Runs the rows of the table of failures on one cluster, and compares their errors.

A row's text must be in `last_error`, in the output of `node deploy --wait` and in `node logs`. No
two errors may be equal apart from addresses, ids, numbers and node names. Causes that are retried
for minutes, such as an unreachable BMC, have no row.
"""

import re
from collections import defaultdict
from concurrent.futures import ThreadPoolExecutor

import pytest

from . import bmc_faults, boot_faults, image_faults
from .server import Server

pytestmark = pytest.mark.full(shard=4)

ROWS = [*boot_faults.ROWS, *bmc_faults.ROWS, *image_faults.ROWS]
# Rows wait most of the time.
CONCURRENT_ROWS = 11


def deploy(room, row):
    server = Server(room).provide(*([] if row.is_exclusive else ["--owner=tenant"]))
    row.fault(server)
    return server, server.deploy(), server.status()


@pytest.fixture(scope="module")
def deployments(request, room):
    """Starts the selected rows, or all if only a comparison is selected. Has a future for each, by name."""
    items = [item for item in request.session.items if getattr(item, "function", None) is test_error_names_cause]
    rows = [item.callspec.params["row"] for item in items] or ROWS
    shared, exclusive = ThreadPoolExecutor(CONCURRENT_ROWS), ThreadPoolExecutor(1)
    yield {row.name: (exclusive if row.is_exclusive else shared).submit(deploy, room, row) for row in rows}
    # After an interruption, the running rows end with the cluster.
    for pool in shared, exclusive:
        pool.shutdown(wait=False, cancel_futures=True)


@pytest.fixture(scope="module")
def errors(deployments):
    """Has the node and the error of each row, by name. A row that has raised an exception fails its own test."""
    results = {name: future.result() for name, future in deployments.items() if not future.exception()}
    assert results
    return {name: (server.name, status.get("last_error", "")) for name, (server, _, status) in results.items()}


@pytest.mark.parametrize("row", ROWS, ids=lambda row: row.name)
def test_error_names_cause(deployments, row):
    server, result, status = deployments[row.name].result()
    printed = result.stdout + result.stderr
    assert result.returncode == 1, printed
    assert row.expected in status.get("last_error", ""), printed
    assert row.expected in printed
    assert status.get("failed"), status["provision_state"]
    assert row.expected in server.logs()


def test_errors_differ(errors):
    rows = defaultdict(list)
    for name, (_, error) in errors.items():
        print(f"{name}: {error}")
        # Removes URLs, and each word with a digit: addresses, ids, numbers and node names.
        rows[" ".join(word for word in error.split() if not re.search(r"\d|://", word))].append(name)
    assert not {wording: names for wording, names in rows.items() if len(names) > 1}


def test_list_has_failed_nodes(errors, server, cluster):
    server.provide()
    listed = cluster.cli("node", "list", "--failed")
    assert not [name for name, (node, _) in errors.items() if node not in listed], listed
    assert server.name not in listed


def test_doctor_names_failed_nodes(errors, room):
    report = room.attempt("doctor").stdout
    assert not [name for name, (node, _) in errors.items() if node not in report], report
