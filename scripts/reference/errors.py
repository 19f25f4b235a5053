"""The error reference. The API's reasons are documented in the code; the image cache's in image_errors.tsv."""

import re
from pathlib import Path

from .markdown import table
from .source import doc, read

INTRODUCTION = """\
A failed gRPC call carries one of these reasons in `google.rpc.ErrorInfo`. Reasons are stable; messages are not. The
[API guide](../api-guide.md#errors) explains metadata and retries."""
IMAGES = "An image request can also fail with these. During a deployment, they are the `reason` of the failed step."
CODES = "crates/wire/src/failure/code.rs"
IMAGE_SOURCES = (
    "crates/image/src/disk/error.rs",
    "services/image-cache/src/error.rs",
    "services/image-cache/src/serve/grpc.rs",
    "services/image-cache/src/serve/problem.rs",
)


def page() -> list[str]:
    rows = []
    for above, reason, status in re.findall(r'((?: +///.*\n)*) +\w+ = "(\w+)", (\w+);', read(CODES)):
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
        "## Images",
        IMAGES,
        table(["reason", "meaning", "remedy"], image_rows()),
    ]


def image_rows() -> list[list[str]]:
    rows = [line.split("\t") for line in Path(__file__).with_name("image_errors.tsv").read_text().splitlines()]
    used = {reason for file in IMAGE_SOURCES for reason in re.findall(r'"(IMAGE_\w+|OUT_OF_SPACE)"', read(file))}
    if different := used ^ {row[0] for row in rows}:
        raise SystemExit(f"scripts/reference/image_errors.tsv and the code differ in {sorted(different)}")
    return [[f"`{reason}`", *rest] for reason, *rest in sorted(rows)]
