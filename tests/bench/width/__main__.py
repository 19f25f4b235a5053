"""Times every feature through each interface, in a fleet that grows from size to size."""

import argparse
import re

import tests.cluster.sdk  # noqa: F401 - It makes `bessemer` importable.
from tests.peers.ironic import environments
from tests.testbed import namespace

from . import benchmark
from .machines import NODES_MAX, RACK
from .report import report
from .results import Results
from .table import ROWS


def sizes(text: str) -> list[int]:
    numbers = sorted({int(it) for it in text.split(",")})
    if any(it % RACK or not 2 * RACK <= it <= NODES_MAX for it in numbers):
        raise argparse.ArgumentTypeError(f"each size must be a multiple of {RACK}, from {2 * RACK} to {NODES_MAX}")
    return numbers


def pattern(text: str) -> re.Pattern[str]:
    try:
        return re.compile(text)
    except re.error as error:
        raise argparse.ArgumentTypeError(str(error)) from None


def main() -> int:
    parser = argparse.ArgumentParser(prog="scripts/bench width", description=__doc__)
    parser.add_argument("--nodes", type=sizes, metavar="N,N", help="default: 1000,10000, or 1000,100000 with --light")
    parser.add_argument("--light", action="store_true", help="give most nodes no BMC, inventory or system")
    parser.add_argument("--only", type=pattern, default="", metavar="PATTERN", help="a regular expression for rows")
    parser.add_argument("--ironic", action="store_true", help="compare REST calls with Ironic's, at the last size")
    parser.add_argument("--list", action="store_true", help="print the rows, and run none")
    arguments = parser.parse_args()

    rows = [it for it in ROWS if arguments.only.search(it.name)]
    if not rows:
        parser.error("no row matches --only; --list prints them")
    if arguments.list:
        print(*(f"{it.name} {it.feature.scope}" for it in rows), sep="\n")
        return 0
    ironic_python = environments.ironic() / "python" if arguments.ironic else None
    # A site's ports are fixed.
    namespace.enter()
    results = Results(arguments.nodes or [1000, 100_000 if arguments.light else 10_000], arguments.light)
    try:
        benchmark.run(rows, results, ironic_python)
    finally:
        if results.timings:
            report(results)
    return 1 if results.failed else 0


if __name__ == "__main__":
    raise SystemExit(main())
