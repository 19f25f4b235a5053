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
from ..cluster import BIN, REPOSITORY
from ..processes import run
from .lab import Lab

BUILD_SECONDS = 1800

Fixture = TypeVar("Fixture")


def main(
    suite: str,
    description: str,
    scenarios: Sequence[Callable[[Fixture], None]],
    ramdisk_options: Sequence[str | Path],
    set_up: Callable[[Lab, Path], Fixture],
) -> int:
    """Returns the exit status. `set_up` gets the lab, and the directory of the ramdisk."""
    named = {it.__name__.replace("_", "-"): it for it in scenarios}
    parser = argparse.ArgumentParser(
        prog=f"tests/{suite}/run",
        description=description,
        epilog="scenarios:\n" + "\n".join(f"  {name}: {it.__doc__}" for name, it in named.items()),
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("scenarios", nargs="*", metavar="SCENARIO", help="default: all")
    parser.add_argument("--cache", type=Path, default=REPOSITORY / "target/tmp/debian-packages", metavar="DIR")
    parser.add_argument("--keep", type=Path, metavar="DIR", help="keep logs and disks here, and reuse the ramdisk")
    arguments = parser.parse_args()
    if unknown := set(arguments.scenarios) - set(named):
        parser.error(f"unknown scenarios: {', '.join(unknown)}")

    failed = False
    with tempfile.TemporaryDirectory(prefix=f"bessemer-{suite}-") as temporary:
        directory = (arguments.keep or Path(temporary)).resolve()
        ramdisk = directory / "ramdisk"
        if not (ramdisk / "SHA256SUMS").exists():
            options = ["--agent", BIN / "bessemer-agent", "--cache", arguments.cache.resolve(), "--output", ramdisk]
            build = REPOSITORY / "deploy/ramdisk/build"
            run(build, *options, "--compression", "1", *ramdisk_options, seconds=BUILD_SECONDS)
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
