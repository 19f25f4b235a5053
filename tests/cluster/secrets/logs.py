"""The logs of operations: they have the lines that carried secrets, and only operators of the site read them."""

import html
import re
import subprocess
import tarfile
from collections.abc import Iterator

from .audit import Audit
from .client import DENIED, Request, Response
from .fixtures import Fixtures
from .origin import REFUSING
from .policy import OPERATORS, Role
from .report import Report

SECTION = "Logs of operations"
#: For each node, patterns for the lines in which its secrets were, with their sources.
LINES = {
    "printing-step": [
        r"agent\s.*stdout has \*{6} for http://",
        r"agent\s.*stderr has \*{6} for http://",
        r"conductor\s.*cannot download http://",
    ],
    REFUSING: [r"bmc\s.*InsertMedia: 400 .*account with password \*{6} may not send .*http://"],
}


def read_all(fixtures: Fixtures) -> Iterator[tuple[str, bytes]]:
    """Requests the log of every operation, which the client records, and yields the command's output."""
    audit = fixtures.audit
    for resource in fixtures.nodes.values():
        node = resource.references[0]
        for operation in audit.client.must(Role.ADMIN, "ListOperations", filter={"node": node})["operations"]:
            audit.client.must(Role.OPERATOR, "GetNodeLogs", operation=operation["id"])
            _page(audit, Role.OPERATOR, node, f"?operation={operation['id']}")
        yield "node logs", audit.cluster.cli("node", "logs", node).encode()


def check_content(fixtures: Fixtures, report: Report) -> None:
    """The search for markers proves nothing about a log that lacks these lines."""
    audit = fixtures.audit
    bundled = _bundled_logs(audit, Role.OPERATOR)
    for name, patterns in LINES.items():
        node = fixtures.nodes[name].references[0]
        lines = audit.client.must(Role.OPERATOR, "GetNodeLogs", node=node).get("lines", [])
        files = list(audit.logs_dir.glob(f"{node}_*.failed"))
        views = {
            "GetNodeLogs": "\n".join(f"{it['source']} {it['text']}" for it in lines),
            "node logs": _cli(audit, Role.OPERATOR, "node", "logs", name).stdout,
            "the page": html.unescape(_page(audit, Role.OPERATOR, node).content.decode()),
            "the support bundle": bundled.get(f"{node}.log", ""),
            "logs.dir": "".join(file.read_text() for file in files),
        }
        for view, text in views.items():
            for pattern in patterns:
                if not re.search(pattern, text):
                    report.add("Controls", f"{view} lacks a line of node {name}", pattern, text[-400:])
        for path in audit.logs_dir, *files:
            report.expect(SECTION, not path.stat().st_mode & 0o077, f"other users can access {path.name}")


def check_refusals(fixtures: Fixtures, report: Report) -> None:
    """The owner and the lessee are refused too, although the lessee has ordered this operation."""
    audit, node = fixtures.audit, fixtures.nodes["printing-step"].references[0]
    operation = audit.client.must(Role.ADMIN, "GetNodeLogs", node=node)["operation"]
    for role in Role:
        responses = {
            "GetNodeLogs by node": audit.client.rpc(role, "GetNodeLogs", node=node),
            "GetNodeLogs by operation": audit.client.rpc(role, "GetNodeLogs", operation=operation),
            "the page": _page(audit, role, node),
        }
        for view, response in responses.items():
            # The dashboard redirects a caller without a login to its form.
            is_refused = response.status in (*DENIED, "303")
            if not (response.is_ok if role in OPERATORS else is_refused):
                report.add(SECTION, f"{view} has the wrong status", f"{role.value}: {response.status}")
        if role is not Role.NOBODY:
            finished = _cli(audit, role, "node", "logs", node)
            if (finished.returncode == 0, bool(finished.stdout)) != (role in OPERATORS,) * 2:
                report.add(SECTION, "node logs has the wrong result", f"{role.value}: {finished.returncode}")
    report.expect(SECTION, not _bundled_logs(audit, Role.READER), "a reader's support bundle has logs")


def _page(audit: Audit, role: Role, node: str, query: str = "") -> Response:
    endpoint = next(it for it in audit.endpoints if it.name == "GET /nodes/{node}/logs")
    return audit.client.send(role, Request(endpoint, f"/nodes/{node}/logs{query}", b""))


def _cli(audit: Audit, role: Role, *words: object) -> subprocess.CompletedProcess[str]:
    cluster = audit.cluster
    env = cluster.client_env | {"BESSEMER_TOKEN": audit.client.tokens[role]}
    return cluster.run(cluster.programs / "bessemer", *words, env=env)


def _bundled_logs(audit: Audit, role: Role) -> dict[str, str]:
    """Returns the logs in the role's support bundle, by file name."""
    path = audit.cluster.dir / f"bundle-{role.name}.tar.gz"
    _cli(audit, role, "support-bundle", path)
    with tarfile.open(path) as bundle:
        files = {it.name: bundle.extractfile(it) for it in bundle if it.name.endswith(".log")}
        return {name.rpartition("/")[2]: file.read().decode() for name, file in files.items() if file}
