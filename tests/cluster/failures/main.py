"""Breaks deployments, and checks their errors, logs and repairs, and consoles by SSH."""

import argparse
import sys
import time
import traceback
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

from tests.testbed.checks import Failure

from . import console, ejection, logs, plugins, repairs, restarts, slow_boots
from .lab import Lab
from .table import ROWS, Table

# Cases wait most of the time.
CONCURRENT_CASES = 12
# Those that wait longest come first.
CASES = [case for it in (restarts, slow_boots, console, repairs, logs, ejection, plugins) for case in it.CASES]
# These stop the conductor, so they run last, one at a time.
STOPPING_CASES = [
    logs.logs_survive_conductor_restart,
    logs.logs_name_offline_conductor,
    plugins.plugin_log_masks_secret_after_restart,
]

Cases = dict[str, Callable[[], None]]


def main() -> int:
    parser = argparse.ArgumentParser(prog="tests/cluster/failures/run", description=__doc__)
    parser.add_argument("names", nargs="*", metavar="NAME", help="run only the cases whose names contain a NAME")
    parser.add_argument("--verbose", action="store_true", help="print the error of each row")
    parser.add_argument("--keep", type=Path, metavar="DIR", help="keep the cluster and its logs in a new DIR")
    options = parser.parse_args()
    if options.keep and options.keep.exists():
        parser.error(f"{options.keep} exists")

    def chosen(cases: Cases) -> Cases:
        return {name: case for name, case in cases.items() if any(it in name for it in options.names or [""])}

    with Lab(options.keep and options.keep.resolve()) as lab:
        lab.launch()
        table = Table(lab)
        exclusive = chosen({row.name: partial(table.run, row) for row in ROWS if row.is_exclusive})
        rows: Cases = {row.name: partial(table.run, row) for row in ROWS if not row.is_exclusive}
        concurrent = chosen(with_lab(lab, CASES) | rows)
        pool = ThreadPoolExecutor(CONCURRENT_CASES)
        # After an interruption, the running cases end with the cluster.
        lab.callback(pool.shutdown, wait=False, cancel_futures=True)
        groups = [exclusive, *({name: case} for name, case in concurrent.items())]
        results = {name: passed for group in pool.map(run, groups) for name, passed in group.items()}
        if table.errors:
            comparisons = table.errors_differ, table.list_has_failed_nodes, table.doctor_names_failed_nodes
            results |= run({it.__name__: it for it in comparisons})
        results |= run(chosen(with_lab(lab, STOPPING_CASES)))
        lab.check_servers()
    if not results:
        parser.error("no case has such a name")
    if options.verbose:
        print(*(f"\n{name}: {error}" for name, error in sorted(table.errors.items())), sep="\n")
    failed = [name for name, passed in results.items() if not passed]
    print(f"\n{len(results)} cases, of which {len(table.errors)} are rows of the table")
    print(f"FAILED: {', '.join(failed)}" if failed else "ok")
    return 1 if failed else 0


def with_lab(lab: Lab, cases: Iterable[Callable[[Lab], None]]) -> Cases:
    return {case.__name__: partial(case, lab) for case in cases}


def run(cases: Cases) -> dict[str, bool]:
    """Runs the cases in turn, and returns whether each has passed."""
    results = {}
    for name, case in cases.items():
        start, problem = time.monotonic(), ""
        try:
            case()
        except Failure as failure:
            problem = f"{failure}\n"
        except Exception:
            problem = traceback.format_exc()
        results[name] = not problem
        # One write, so that concurrent cases do not mix their lines.
        sys.stdout.write(f"{name}: {'FAILED' if problem else 'ok'} ({time.monotonic() - start:.0f} s)\n{problem}")
    return results


if __name__ == "__main__":
    sys.exit(main())
