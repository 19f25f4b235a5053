"""The charts and programs of earlier releases.

As a program, prints the directory with the previous release's programs, which it builds once.
"""

import sys
from contextlib import redirect_stdout
from pathlib import Path

from tests.testbed.processes import run
from upgrade.build import build_commit, resolve_commit

ROOT = Path(__file__).resolve().parents[2]
CHART = ROOT / "deploy/helm/bessemer"
COMMITS = {"0.2.0": "93a28b3b", "0.4.0": "2ab018ff"}
PREVIOUS_VERSION = "0.4.0"


def released_chart(version: str, directory: Path) -> Path:
    """Unpacks a release's chart into a new subdirectory of `directory`, and returns that."""
    chart, archive = directory / f"chart-{version}", directory / f"chart-{version}.tar"
    tree = f"{COMMITS[version]}:{CHART.relative_to(ROOT)}"
    run("git", "-c", f"safe.directory={ROOT}", "-C", ROOT, "archive", "--output", archive, tree)
    chart.mkdir()
    run("tar", "-xf", archive, "-C", chart)
    return chart


if __name__ == "__main__":
    with redirect_stdout(sys.stderr):
        programs = build_commit(resolve_commit(COMMITS[PREVIOUS_VERSION]))
    print(programs)
