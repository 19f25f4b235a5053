"""The error reference. Reasons are documented in the code."""

import re

from .markdown import table
from .source import doc, read

INTRODUCTION = """\
A failed gRPC call carries one of these reasons in `google.rpc.ErrorInfo`. Reasons are stable; messages are not. The
[API guide](../guides/api-guide.md#errors) explains metadata and retries."""
OF_CAUSES = """\
One reason can have several causes: `INVALID_FIELD` covers both a malformed request and a lost race. The metadata key
`cause` tells them apart, and is as stable as the reason. A malformed request has none, nor has a reason that says all,
such as `VERSION_CONFLICT`, `NODE_BUSY` or `IN_MAINTENANCE`. Treat an unknown cause as none."""
OF_REMEDIES = """\
If one request leads out of a refusal, the metadata key `remedy` names it. The command line words it as a command, the
REST API as a request, and the dashboard as a page or a field."""
STEPS = """\
A failed step has one of these reasons, in its event and in the node's `failure_reason`. Requests for images fail with
those of the image cache, too."""
REASONS = "crates/domain/src/model/reason.rs"
CAUSES = "crates/domain/src/model/error/cause.rs"
REMEDIES = "crates/domain/src/model/error/remedy.rs"
CODES = "crates/domain/src/model/error/code.rs"
IMAGE_SOURCES = (
    "crates/image/src/disk/error.rs",
    "services/image-cache/src/error.rs",
    "services/image-cache/src/serve/grpc.rs",
    "services/image-cache/src/serve/problem.rs",
)


def page() -> list[str]:
    rows: dict[str, list[list[str]]] = {}
    found = re.findall(r'((?: +///.*\n)*) +\w+ = "(\w+)", (\w+);', read(CODES))
    for above, reason, status in found:
        meaning, _, remedy = doc(above).partition(" Remedy: ")
        if not remedy:
            raise SystemExit(f"{CODES}: the doc comment of {reason} needs a paragraph `Remedy: ...`")
        status = re.sub(r"(?<=.)([A-Z])", r"_\1", status).upper()
        rows.setdefault(status, []).append([f"`{reason}`", meaning, remedy[0].upper() + remedy[1:]])
    preconditions = sorted(rows.pop("FAILED_PRECONDITION"))
    others = [[reason, f"`{status}`", *rest] for status, own in rows.items() for reason, *rest in own]
    return [
        "# Error reference",
        INTRODUCTION,
        "## API",
        "These reasons have the gRPC code `FAILED_PRECONDITION`:",
        table(["reason", "meaning", "remedy"], preconditions),
        "The others:",
        table(["reason", "gRPC code", "meaning", "remedy"], sorted(others)),
        "## Causes",
        OF_CAUSES,
        table(["cause", "meaning", "remedy"], cause_rows()),
        "## Remedies",
        OF_REMEDIES,
        table(["remedy", "with gRPC"], sorted([f"`{name}`", text] for name, text in documented(REMEDIES))),
        "## Steps and images",
        STEPS,
        table(["reason", "meaning", "remedy"], step_rows()),
    ]


def documented(file: str) -> list[tuple[str, str]]:
    """Returns each name of a table in the code, with its doc comment."""
    return [(name, doc(above)) for above, name in re.findall(r'((?: +///.*\n)+) +\w+ = "(\w+)"', read(file))]


def cause_rows() -> list[list[str]]:
    rows = []
    for name, text in sorted(documented(CAUSES)):
        meaning, remedy = text.split(" Remedy: ")
        rows.append([f"`{name}`", meaning, remedy[0].upper() + remedy[1:]])
    return rows


def step_rows() -> list[list[str]]:
    found = re.findall(r'/// (.*)\n +\w+ = "(\w+)",\s+"([^"]*)";', read(REASONS))
    # The image crates do not depend on the domain, so they spell their reasons out.
    used = {reason for file in IMAGE_SOURCES for reason in re.findall(r'"(IMAGE_\w+|OUT_OF_SPACE)"', read(file))}
    if missing := used - {reason for _, reason, _ in found}:
        raise SystemExit(f"{REASONS} lacks {sorted(missing)}")
    return sorted([f"`{reason}`", meaning, re.sub(r"\\\n +", "", remedy)] for meaning, reason, remedy in found)
