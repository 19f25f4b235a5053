"""Searches the recorded responses and the diagnostics, and checks that the search can find things."""

import base64
import gzip
import re
import ssl
import tarfile
import zlib
from collections import defaultdict
from collections.abc import Iterable, Iterator
from contextlib import suppress
from functools import cache
from typing import Any

from tests.testbed import web
from tests.testbed.cluster import CACHE

from . import markers
from .audit import SERVICES, Audit
from .client import Response, message_class
from .endpoints import DASHBOARD, Endpoint
from .policy import HIDDEN_FROM_LESSEES, LESSEES, MASKED, OWNERS, SEALED, Role, Surface
from .report import Report
from .sweep import Pair

#: The start of a SHA-512 crypt hash, the form in which the rescue password is stored.
PASSWORD_HASH = re.compile(rb"\$6\$[\w./=$]{20}")
#: The share of a listener's read endpoints, and of its mutations, that must succeed at least once.
READS_MIN, MUTATIONS_MIN = 0.8, 0.4
VOLATILE = re.compile(r"req-[0-9a-f-]{36}|^(date|content-length|[\w-]*request-id): .*$|revision\W+\d+", re.M | re.I)

find = cache(markers.find)


def check_encodings(audit: Audit, report: Report) -> None:
    """Checks that the search finds a marker in each encoding."""
    text = next(iter(audit.markers))
    forms = {"percent-encoding": "".join(f"%{byte:02X}" for byte in text.encode()).encode()}
    forms["gzip in base64"] = base64.b64encode(gzip.compress(text.encode() * 9))
    for shift in range(3):
        forms[f"base64 at offset {shift}"] = base64.b64encode(b"?" * shift + text.encode())
    for name, form in forms.items():
        report.expect("Controls", text in find(b'{"value": "%s"}' % form), f"the search misses {name}")


def diagnostics(audit: Audit) -> Iterator[tuple[str, bytes]]:
    """Yields the name and content of every log, every metrics page and every file of a support bundle."""
    cluster = audit.cluster
    cluster.cli("support-bundle", "bundle.tar.gz")
    with tarfile.open(cluster.dir / "bundle.tar.gz") as bundle:
        for member in bundle:
            if file := bundle.extractfile(member):
                name = "a node's log" if member.name.endswith(".log") else member.name.rpartition("/")[2]
                yield f"support bundle: {name}", file.read()
    tls = ssl.create_default_context(cafile=cluster.dir / "pki/ca.pem")
    for service in SERVICES:
        yield f"metrics of {service}", web.request("GET", cluster.url(f"{service}/metrics") + "/metrics", tls=tls).body
        yield f"log of {service}", (cluster.dir / f"{service}.log").read_bytes()
    for log in cluster.dir.glob("machines/*/agent.log"):
        yield "log of an agent", log.read_bytes()
    for log in audit.logs_dir.iterdir():
        # The conductor replaces a file by renaming another.
        with suppress(FileNotFoundError):
            yield "file in logs.dir", log.read_bytes()


def search_diagnostics(audit: Audit, files: list[tuple[str, bytes]], report: Report) -> None:
    for name, content in files:
        for text, excerpt in find(content).items():
            if not audit.markers[text].kind.allows(None, Surface.DIAGNOSTICS):
                report.add("Leaks", name, audit.markers[text].place, excerpt)
        report.expect("Leaks", not PASSWORD_HASH.search(content), f"{name} has a password's hash")
        report.expect("Leaks", not _has_token(audit, content), f"{name} has an access token")
    for source in "support bundle", "log of api", "log of conductor":
        is_found = any(find(content) for name, content in files if name.startswith(source))
        report.expect("Controls", is_found, f"{source} has not even the markers that it may have")
    report.expect("Controls", any(name == "log of an agent" and content for name, content in files), "no agent logged")


def search_responses(audit: Audit, report: Report) -> None:
    leaks: dict[tuple[Endpoint, str], set[Role]] = defaultdict(set)
    examples: dict[tuple[Endpoint, str], str] = {}
    seen: dict[str, set[Role]] = defaultdict(set)
    for response in audit.client.responses:
        request, role = response.request, response.role
        sent = find(request.path.encode() + b"\n" + request.body)
        # Slices of a backup end anywhere, even within a marker.
        is_backup = request.endpoint.name.endswith("/Backup")
        content = b"".join(it.slice for it in response.parsed()) if is_backup else response.content
        problems = {}
        for text, excerpt in find(content).items():
            marker = audit.markers[text]
            if text not in sent:
                seen[text].add(role)
            # A response may repeat its own request, except for the values of secret keys.
            is_echo = text in sent and marker.kind not in (SEALED, MASKED)
            if not is_echo and not marker.kind.allows(role, response.surface):
                problems[marker.place] = excerpt
        if PASSWORD_HASH.search(content):
            problems["the rescue password's hash"] = ""
        if _has_token(audit, content):
            problems["an access token"] = ""
        if role in LESSEES and request.endpoint.rpc:
            problems |= {f"a message {name}": "" for name in _types(response) & HIDDEN_FROM_LESSEES}
        for place, excerpt in problems.items():
            leaks[request.endpoint, place].add(role)
            examples.setdefault((request.endpoint, place), f"{str(request)[:120]} -> {response.status}: {excerpt}")
    for (endpoint, place), roles in leaks.items():
        report.add("Leaks", f"{endpoint} to {_names(roles)}", place, examples[endpoint, place])
    for marker in audit.markers.values():
        if missing := marker.seen_by - seen[marker.text]:
            report.add("Controls", f"never shown to {_names(missing)}", marker.place)


def check_coverage(audit: Audit, report: Report) -> None:
    """Checks that the requests are good enough to reach the code behind the endpoints."""
    statuses: dict[Endpoint, dict[Role, set[str]]] = defaultdict(lambda: defaultdict(set))
    succeeded = set()
    for response in audit.client.responses:
        endpoint = response.request.endpoint
        statuses[endpoint][response.role].add(response.status)
        if response.is_ok or endpoint.listener == DASHBOARD and response.status == "303" and not endpoint.is_read:
            succeeded.add(endpoint)
    served = [it for it in audit.endpoints if not any("UNIMPLEMENTED" in each for each in statuses[it].values())]
    for endpoint in served:
        report.expect("Controls", len(statuses[endpoint]) == len(Role), f"{endpoint} was not called as every role")
    for listener in sorted({it.listener for it in served}):
        for is_read, share in (True, READS_MIN), (False, MUTATIONS_MIN):
            # Only services may call some RPCs.
            usable = [
                it
                for it in served
                if (it.listener, it.is_read) == (listener, is_read)
                if statuses[it][Role.ADMIN] != {"PERMISSION_DENIED"}
            ]
            failed = [str(it) for it in usable if it not in succeeded]
            kind = "reads" if is_read else "mutations"
            if usable:
                print(f"{listener}: {len(usable) - len(failed)} of {len(usable)} {kind} succeeded")
            if len(failed) > len(usable) * (1 - share) and (is_read or listener not in ("conductor", CACHE)):
                for name in failed:
                    report.add("Controls", f"too many {kind} of {listener} never succeeded", name)


def compare_pairs(pairs: list[Pair], report: Report) -> None:
    for pair in pairs:
        if pair.foreign.role in OWNERS and "?instance_uuid=" in str(pair.foreign.request):
            # This filters by a field of the owner's own node, which holds its lessee's allocation.
            continue
        foreign = _comparable(pair.foreign, pair.foreign_reference)
        absent = _comparable(pair.absent, pair.absent_reference)
        if foreign != absent:
            example = (
                f"{str(pair.foreign.request)[:160]}\n      foreign: {foreign[:260]!r}\n      absent: {absent[:260]!r}"
            )
            problem = str(pair.foreign.request.endpoint)
            report.add("Responses that reveal another project's resource", problem, pair.foreign.role.value, example)
    not_found = sum(pair.absent.status in ("NOT_FOUND", "404") for pair in pairs)
    report.expect(
        "Controls", not_found > len(pairs) / 4, f"only {not_found} of {len(pairs)} comparisons were not found"
    )


def _comparable(response: Response, reference: str) -> str:
    """Returns the response without the reference, and without what differs from call to call."""
    if response.request.endpoint.rpc:
        # The details hold a map in random order, so only their bytes are compared.
        details = sorted(response.trailer.replace(reference.encode(), b""))
        error = response.trailer.partition(b"\n")[0].decode()
        text = f"{error}{''.join(map(str, response.parsed()))} (details: {zlib.crc32(bytes(details))})"
    else:
        text = response.content.decode()
    return f"{response.status} {VOLATILE.sub('', text.replace(reference, 'REFERENCE'))}"


def _has_token(audit: Audit, content: bytes) -> bool:
    return any(token.encode() in content for token in audit.client.tokens.values())


def _types(response: Response) -> set[str]:
    descriptor = response.request.endpoint.rpc.output_type
    return {name for message in response.messages for name in _types_in(descriptor, message)}


@cache
def _types_in(descriptor: Any, data: bytes) -> set[str]:
    """Returns the names of the non-empty messages in a message, at any depth."""
    names, pending = set(), [message_class(descriptor).FromString(data)]
    while pending:
        message = pending.pop()
        for field, value in message.ListFields():
            names.add(message.DESCRIPTOR.full_name)
            nested = field.message_type
            if nested and not nested.full_name.startswith("google.") and not nested.GetOptions().map_entry:
                pending += value if field.is_repeated else [value]
    return names


def _names(roles: Iterable[Role]) -> str:
    return ", ".join(role.value for role in Role if role in roles)
