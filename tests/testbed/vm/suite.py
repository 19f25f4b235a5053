"""The command line of a suite whose scenarios each boot the deploy ramdisk in a lab of their own."""

import argparse
import shutil
import subprocess
import tempfile
import time
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import TypeVar

from ..checks import Failure
from .lab import Lab
from .ramdisks import COMMON, PACKAGES, Ramdisks

Fixture = TypeVar("Fixture")


def main(
    suite: str,
    description: str,
    scenarios: Sequence[Callable[[Fixture], None]],
    set_up: Callable[[Lab, Path], Fixture],
    download: Callable[[], object] = lambda: None,
) -> int:
    """Returns the exit status. `set_up` gets the lab, and the directory of the ramdisk.

    A lab reaches no other network, so `download` runs before the first one.
    """
    named = {it.__name__.replace("_", "-"): it for it in scenarios}
    parser = argparse.ArgumentParser(
        prog=f"tests/{suite}/run",
        description=description,
        epilog="scenarios:\n" + "\n".join(f"  {name}: {it.__doc__}" for name, it in named.items()),
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("scenarios", nargs="*", metavar="SCENARIO", help="default: all")
    parser.add_argument("--cache", type=Path, default=PACKAGES, metavar="DIR")
    parser.add_argument("--keep", type=Path, metavar="DIR", help="keep logs and disks here")
    arguments = parser.parse_args()
    if unknown := set(arguments.scenarios) - set(named):
        parser.error(f"unknown scenarios: {', '.join(unknown)}")

    failed = False
    ramdisks = Ramdisks(arguments.cache.resolve())
    with ramdisks, tempfile.TemporaryDirectory(prefix=f"bessemer-{suite}-") as temporary:
        directory = (arguments.keep or Path(temporary)).resolve()
        ramdisk = ramdisks.get(COMMON)
        download()
        for name in arguments.scenarios or named:
            shutil.rmtree(directory / name, ignore_errors=True)
            start, result = time.monotonic(), "ok"
            try:
                with Lab(directory / name) as lab:
                    named[name](set_up(lab, ramdisk))
            except (Failure, subprocess.TimeoutExpired) as failure:
                failed, result = True, "FAILED"
                print(failure)
            print(f"{name}: {result}, {time.monotonic() - start:.0f} s", flush=True)
    return int(failed)
