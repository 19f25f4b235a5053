"""Tests upgrades from the last release to the working tree, or measures their pause.

Each case runs three members, a conductor, an image cache and NATS on loopback. The programs of the
release are cached in target/upgrade. After a failure, the logs and data directories are kept.
"""

import argparse
import os
import random
import shutil
import sys
import tempfile
import time
import traceback
from collections.abc import Callable
from functools import partial
from pathlib import Path

import benchmark
import build
from cases import CASES
from cluster import Site
from compat.harness.releases import NEWEST
from tests.testbed.checks import Failure
from tests.testbed.cluster import BIN


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="scripts/upgrade-test", description=__doc__)
    parser.add_argument("cases", nargs="*", metavar="CASE", help=f"{', '.join(CASES)}; default: all")
    parser.add_argument("--old-bin", type=Path, metavar="DIR", help="use these programs, and do not build the release")
    parser.add_argument(
        "--new-bin",
        type=Path,
        default=BIN if os.environ.get("BESSEMER_BIN") else None,
        metavar="DIR",
        help="use these programs, and do not build the working tree (default: $BESSEMER_BIN)",
    )
    parser.add_argument("--seed", type=int, default=random.randrange(1 << 32), help="for the choice of kills")
    parser.add_argument("--benchmark", action="store_true", help="measure the pause, instead of running cases")
    parser.add_argument("--nodes", type=int, default=10_000, metavar="N", help="for --benchmark (default: 10000)")
    arguments = parser.parse_args()
    if unknown := sorted(set(arguments.cases) - set(CASES)):
        parser.error(f"unknown case: {', '.join(unknown)}")
    if arguments.benchmark and (arguments.cases or not (arguments.old_bin and arguments.new_bin)):
        parser.error("--benchmark takes no case, and needs release builds in --old-bin and --new-bin")
    return arguments


def passes(name: str, case: Callable[[Site], None], old: Path, new: Path) -> bool:
    started, home = time.monotonic(), Path(tempfile.mkdtemp(prefix="bessemer-upgrade-"))
    try:
        with Site(old, new, home) as site:
            site.start_old()
            case(site)
            site.check_servers()
    except Exception:
        traceback.print_exc()
        print(f"upgrade: {name}: FAILED; logs and data are in {home}")
        return False
    shutil.rmtree(home)
    print(f"upgrade: {name}: ok, {time.monotonic() - started:.0f} s")
    return True


def main() -> int:
    arguments = parse_arguments()
    try:
        # The working tree comes first, so that the release can reuse its dependencies.
        new = (arguments.new_bin or build.build_working_tree()).resolve()
        old = (arguments.old_bin or build.build_commit(build.resolve_commit(NEWEST))).resolve()
        for programs in old, new:
            build.require_programs(programs)
    except Failure as failure:
        print(f"FAILED: {failure}", file=sys.stderr)
        return 1
    if arguments.benchmark:
        return 0 if passes("benchmark", partial(benchmark.measure, nodes=arguments.nodes), old, new) else 1
    print(f"upgrade: seed {arguments.seed}")
    random.seed(arguments.seed)
    results = [passes(name, CASES[name], old, new) for name in arguments.cases or CASES]
    return 0 if all(results) else 1


if __name__ == "__main__":
    sys.exit(main())
