"""The charts of the working tree and of earlier releases."""

from pathlib import Path

from tests.testbed.cluster import REPOSITORY
from tests.testbed.processes import run

CHART = REPOSITORY / "deploy/helm/bessemer"
COMMITS = {"0.2.0": "93a28b3b", "0.4.0": "2ab018ff"}
PREVIOUS_VERSION = "0.4.0"


def released_chart(version: str, directory: Path) -> Path:
    """Unpacks a release's chart into a new subdirectory of `directory`, and returns that."""
    chart, archive = directory / f"chart-{version}", directory / f"chart-{version}.tar"
    tree = f"{COMMITS[version]}:{CHART.relative_to(REPOSITORY)}"
    run("git", "-c", f"safe.directory={REPOSITORY}", "-C", REPOSITORY, "archive", "--output", archive, tree)
    chart.mkdir()
    run("tar", "-xf", archive, "-C", chart)
    return chart
