"""The logs of operations: they have the lines that carried secrets, and only operators of the site read them."""

import html
import re
import subprocess
import tarfile
from collections.abc import Iterator

from .client import DENIED, Request, Response
from .fixtures import Fixtures
from .origin import REFUSING
from .policy import OPERATORS, Role
from .report import Report
from .site import Site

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
    site = fixtures.site
    for resource in fixtures.nodes.values():
        node = resource.references[0]
        for operation in site.client.must(Role.ADMIN, "ListOperations", filter={"node": node})["operations"]:
            site.client.must(Role.OPERATOR, "GetNodeLogs", operation=operation["id"])
            _page(site, Role.OPERATOR, node, f"?operation={operation['id']}")
        yield "node logs", site.cluster.cli("node", "logs", node).encode()


def check_content(fixtures: Fixtures, report: Report) -> None:
    """The search for markers proves nothing about a log that lacks these lines."""
    site = fixtures.site
    bundled = _bundled_logs(site, Role.OPERATOR)
    for name, patterns in LINES.items():
        node = fixtures.nodes[name].references[0]
        lines = site.client.must(Role.OPERATOR, "GetNodeLogs", node=node).get("lines", [])
        files = list(site.logs_dir.glob(f"{node}_*.failed"))
        views = {
            "GetNodeLogs": "\n".join(f"{it['source']} {it['text']}" for it in lines),
            "node logs": _cli(site, Role.OPERATOR, "node", "logs", name).stdout,
            "the page": html.unescape(_page(site, Role.OPERATOR, node).content.decode()),
            "the support bundle": bundled.get(f"{node}.log", ""),
            "logs.dir": "".join(file.read_text() for file in files),
        }
        for view, text in views.items():
            for pattern in patterns:
                if not re.search(pattern, text):
                    report.add("Controls", f"{view} lacks a line of node {name}", pattern, text[-400:])
        for path in site.logs_dir, *files:
            report.expect(SECTION, not path.stat().st_mode & 0o077, f"other users can access {path.name}")


def check_refusals(fixtures: Fixtures, report: Report) -> None:
    """The owner and the lessee are refused too, although the lessee has ordered this operation."""
    site, node = fixtures.site, fixtures.nodes["printing-step"].references[0]
    operation = site.client.must(Role.ADMIN, "GetNodeLogs", node=node)["operation"]
    for role in Role:
        responses = {
            "GetNodeLogs by node": site.client.rpc(role, "GetNodeLogs", node=node),
            "GetNodeLogs by operation": site.client.rpc(role, "GetNodeLogs", operation=operation),
            "the page": _page(site, role, node),
        }
        for view, response in responses.items():
            # The dashboard redirects a caller without a login to its form.
            is_refused = response.status in (*DENIED, "303")
            if not (response.is_ok if role in OPERATORS else is_refused):
                report.add(SECTION, f"{view} has the wrong status", f"{role.value}: {response.status}")
        if role is not Role.NOBODY:
            finished = _cli(site, role, "node", "logs", node)
            if (finished.returncode == 0, bool(finished.stdout)) != (role in OPERATORS,) * 2:
                report.add(SECTION, "node logs has the wrong result", f"{role.value}: {finished.returncode}")
    report.expect(SECTION, not _bundled_logs(site, Role.READER), "a reader's support bundle has logs")


def _page(site: Site, role: Role, node: str, query: str = "") -> Response:
    endpoint = next(it for it in site.endpoints if it.name == "GET /nodes/{node}/logs")
    return site.client.send(role, Request(endpoint, f"/nodes/{node}/logs{query}", b""))


def _cli(site: Site, role: Role, *words: object) -> subprocess.CompletedProcess[str]:
    cluster = site.cluster
    env = cluster.client_env | {"BESSEMER_TOKEN": site.client.tokens[role]}
    return cluster.run(cluster.programs / "bessemer", *words, env=env)


def _bundled_logs(site: Site, role: Role) -> dict[str, str]:
    """Returns the logs in the role's support bundle, by file name."""
    path = site.cluster.dir / f"bundle-{role.name}.tar.gz"
    _cli(site, role, "support-bundle", path)
    with tarfile.open(path) as bundle:
        files = {it.name: bundle.extractfile(it) for it in bundle if it.name.endswith(".log")}
        return {name.rpartition("/")[2]: file.read().decode() for name, file in files.items() if file}
