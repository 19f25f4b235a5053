"""The error reference. Reasons are documented in the code."""

import re

from .markdown import table
from .source import doc, read

INTRODUCTION = """\
A failed gRPC call carries one of these reasons in `google.rpc.ErrorInfo`. Reasons are stable; messages are not. The
[API guide](../guides/api-guide.md#errors) explains metadata and retries."""
STEPS = """\
A failed step has one of these reasons, in its event and in the node's `failure_reason`. Requests for images fail with
those of the image cache, too."""
REASONS = "crates/domain/src/model/reason.rs"
SHORTAGE = "crates/wire/src/failure/shortage.rs"
CODES = "crates/wire/src/failure/code.rs"
IMAGE_SOURCES = (
    "crates/image/src/disk/error.rs",
    "services/image-cache/src/error.rs",
    "services/image-cache/src/serve/grpc.rs",
    "services/image-cache/src/serve/problem.rs",
)


def page() -> list[str]:
    rows = []
    found = re.findall(r'((?: +///.*\n)*) +\w+ = "(\w+)", (\w+);', read(CODES))
    found += re.findall(r'((?:///.*\n)+)const .* = \("(\w+)", Code::(\w+)\);', read(SHORTAGE))
    for above, reason, status in found:
        meaning, _, remedy = doc(above).partition(" Remedy: ")
        if not remedy:
            raise SystemExit(f"{CODES}: the doc comment of {reason} needs a paragraph `Remedy: ...`")
        status = re.sub(r"(?<=.)([A-Z])", r"_\1", status).upper()
        rows.append([f"`{reason}`", f"`{status}`", meaning, remedy[0].upper() + remedy[1:]])
    return [
        "# Error reference",
        INTRODUCTION,
        "## API",
        table(["reason", "gRPC code", "meaning", "remedy"], sorted(rows)),
        "## Steps and images",
        STEPS,
        table(["reason", "meaning", "remedy"], step_rows()),
    ]


def step_rows() -> list[list[str]]:
    found = re.findall(r'/// (.*)\n +\w+ = "(\w+)",\s+"([^"]*)";', read(REASONS))
    # The image crates do not depend on the domain, so they spell their reasons out.
    used = {reason for file in IMAGE_SOURCES for reason in re.findall(r'"(IMAGE_\w+|OUT_OF_SPACE)"', read(file))}
    if missing := used - {reason for _, reason, _ in found}:
        raise SystemExit(f"{REASONS} lacks {sorted(missing)}")
    return sorted([f"`{reason}`", meaning, re.sub(r"\\\n +", "", remedy)] for meaning, reason, remedy in found)
