"""Runs the rows of the table of failures, and compares their errors.

A row's text must be in `last_error`, in the output of `node deploy --wait` and in `node logs`. No
two errors may be equal apart from addresses, ids, numbers and node names. Causes that are retried
for minutes, such as an unreachable BMC, have no row.
"""

import re
from collections import defaultdict

from tests.testbed.checks import check, check_contains

from . import bmc_faults, boot_faults, image_faults
from .lab import Lab
from .row import Row
from .server import Server

ROWS = [*boot_faults.ROWS, *bmc_faults.ROWS, *image_faults.ROWS]


class Table:
    def __init__(self, lab: Lab) -> None:
        self._lab = lab
        # By the row's name.
        self.errors: dict[str, str] = {}
        self._nodes: dict[str, str] = {}

    def run(self, row: Row) -> None:
        server = Server(self._lab).provide(*([] if row.is_exclusive else ["--owner=tenant"]))
        row.fault(server)
        result, status = server.deploy(), server.status()
        printed, error = result.stdout + result.stderr, status.get("last_error", "")
        self._nodes[row.name], self.errors[row.name] = server.name, error
        check(result.returncode == 1, f"the deployment exited with {result.returncode}:\n{printed}")
        check(error, f"{server.name} has no last_error; the command printed:\n{printed}")
        check_contains(error, row.expected, "last_error")
        check_contains(printed, row.expected, "the output of `node deploy --wait`")
        check(status.get("failed"), f"{server.name} is `{status['provision_state']}` without status.failed")
        check_contains(server.logs(), row.expected, "`node logs`")

    def errors_differ(self) -> None:
        rows = defaultdict(list)
        for name, error in self.errors.items():
            rows[wording(error)].append(name)
        alike = [f"{' and '.join(names)}: {text}" for text, names in rows.items() if len(names) > 1]
        check(not alike, "these errors read alike:\n" + "\n".join(alike))

    def list_has_failed_nodes(self) -> None:
        healthy = Server(self._lab).provide()
        listed = self._lab.cli("node", "list", "--failed")
        self._check_names_all(listed, "`node list --failed`")
        check(healthy.name not in listed, f"`node list --failed` has the healthy node {healthy.name}")

    def doctor_names_failed_nodes(self) -> None:
        self._check_names_all(self._lab.attempt("doctor").stdout, "`doctor`")

    def _check_names_all(self, text: str, subject: str) -> None:
        missing = [f"{node} ({row})" for row, node in self._nodes.items() if node not in text]
        check(not missing, f"{subject} lacks {', '.join(missing)}:\n{text}")


def wording(error: str) -> str:
    """Removes URLs, and each word with a digit: addresses, ids, numbers and node names."""
    return " ".join(word for word in error.split() if not re.search(r"\d|://", word))
