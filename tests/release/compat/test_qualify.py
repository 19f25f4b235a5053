"""The archives of `bessemer qualify` keep the layout in which users have sent them in."""

import json
import tarfile

import pytest

from .checks import assert_compatible, for_releases
from .harness.compare import regressions
from .harness.releases import since
from .samples import qualify

pytestmark = [pytest.mark.gate, pytest.mark.parallel, for_releases(*since("37c133d1"))]


def layout(archive):
    """Returns the parts of an archive on which its replay by the Rust tests of recorded BMCs depends."""
    with tarfile.open(archive) as tar:
        report, tree, requests = (
            tar.extractfile(f"bessemer-qualify/{name}").read()
            for name in ("report.json", "tree-before.json", "requests.jsonl")
        )
    read = next(it for it in map(json.loads, requests.splitlines()) if it["status"] == 200)
    return {
        "format": json.loads(report)["format"],
        "tree": {key: type(value).__name__ for key, value in json.loads(tree).items()},
        "request": {key: type(value).__name__ for key, value in read.items()},
    }


def test_new_archive_has_frozen_layout(cluster, frozen):
    qualify.generate(cluster, cluster.dir)
    old, current = (layout(directory / "qualify.tar.gz") for directory in (frozen, cluster.dir))
    assert_compatible(regressions(old, current))
