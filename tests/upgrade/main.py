"""Tests a rolling upgrade under load from an older commit to the working tree.

Runs three members, two conductors and an image cache on loopback. The programs of the older commit
are cached in target/upgrade. After a failure, the logs and data directories are kept. If
BESSEMER_BIN is set, it holds the programs of the working tree, which is then not built.
"""

import argparse
import os
import shutil
import sys
import tempfile
import time
from pathlib import Path

import build
from cluster import RollingCluster
from compat.harness.releases import RELEASES
from scenario import Scenario
from testbed.checks import Failure
from testbed.cluster import BIN
from testbed.processes import kill_descendants


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="scripts/upgrade-test", description=__doc__)
    parser.add_argument("commit", nargs="?", default=RELEASES[-1], metavar="COMMIT", help="default: the newest release")
    parser.add_argument("--old-bin", type=Path, metavar="DIR", help="use these programs instead of building COMMIT")
    parser.add_argument(
        "--new-bin", type=Path, metavar="DIR", help="use these programs instead of building the working tree"
    )
    parser.add_argument(
        "--feature-level",
        type=int,
        metavar="N",
        help="the level that the cluster must reach (default: the working tree's; not checked with --new-bin)",
    )
    return parser.parse_args()


def run_upgrade(old: Path, new: Path, expected_level: int | None) -> None:
    for programs in (old, new):
        build.require_programs(programs)
    started = time.monotonic()
    home = Path(tempfile.mkdtemp(prefix="bessemer-upgrade-"))
    try:
        with RollingCluster(old, new, home) as cluster:
            Scenario(cluster).run(expected_level)
            leaked = kill_descendants()
        if leaked:
            raise Failure("\n".join(["processes were still running after the cluster stopped:", *leaked]))
    except BaseException:
        print(f"logs and data are in {home}", file=sys.stderr)
        raise
    shutil.rmtree(home)
    print("processes      none exited unexpectedly, none left running")
    print(f"PASSED in {time.monotonic() - started:.0f} s")


def main() -> int:
    arguments = parse_arguments()
    try:
        level = arguments.feature_level
        if level is None and not arguments.new_bin:
            level = build.working_tree_feature_level()
        commit = "" if arguments.old_bin else build.resolve_commit(arguments.commit)
        # The working tree comes first, so that the older commit can reuse its dependencies.
        new = arguments.new_bin or (BIN if os.environ.get("BESSEMER_BIN") else build.build_working_tree())
        old = arguments.old_bin or build.build_commit(commit)
        run_upgrade(old.resolve(), new.resolve(), level)
    except Failure as failure:
        print(f"FAILED: {failure}", file=sys.stderr)
        return 1
    except KeyboardInterrupt:
        print("interrupted", file=sys.stderr)
        return 130
    return 0


if __name__ == "__main__":
    sys.exit(main())
