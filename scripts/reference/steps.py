"""The page that lists what each step reads back."""

from reference.source import REPOSITORY

INTRODUCTION = """\
A step that changes something reads the result before it succeeds. If it cannot, its line in
`bessemer node show` says "not verified", with the cause. That is always so for plug-ins, whose exit
status is their only result. A BMC that does not show a change within `driver_info.bmc_apply_timeout`
fails the step with `NOT_APPLIED`."""


def page() -> list[str]:
    rows = ["| Step | Reads back |", "|---|---|"]
    for line in (REPOSITORY / "crates/domain/src/plan/read_back.tsv").read_text().splitlines():
        names, check = line.split("\t")
        steps = ", ".join(f"`{name}`" for name in names.split())
        rows.append(f"| {steps} | {check} |")
    return ["# Steps and their checks", INTRODUCTION, "\n".join(rows)]
