"""The archives of `bessemer qualify` keep the layout in which users have sent them in."""

import json
import tarfile

from harness.cluster import Cluster
from harness.compare import regressions
from harness.releases import ReleaseCase, since
from samples import qualify


def layout(archive):
    """Returns the parts of an archive on which its replay by the suite `vendors` depends."""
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


class Archive(ReleaseCase):
    releases = since("37c133d1")

    def test_new_archive_has_frozen_layout(self):
        cluster = self.enterContext(Cluster())
        qualify.generate(cluster, cluster.dir)
        frozen, current = (layout(directory / "qualify.tar.gz") for directory in (self.frozen, cluster.dir))
        self.assert_compatible(regressions(frozen, current))
