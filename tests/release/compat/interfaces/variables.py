"""Checks the settings that neither `--help` nor `--check-config` reports.

These checks find a removed or renamed setting, but do not exercise it.
"""

import mmap
import re
from collections.abc import Mapping, Sequence
from pathlib import Path

RAMDISK_INIT = "deploy/ramdisk/root/init"


def kernel_arguments(init_script: str) -> list[str]:
    """Lists the kernel arguments in the `case` patterns of the deploy ramdisk's init script."""
    return sorted(set(re.findall(r"(bessemer\.\w+)=\*\s*[|)]", init_script)))


def missing_variables(frozen: Mapping[str, Sequence[str]], programs: Path) -> list[str]:
    """Lists the environment variables whose names no longer occur in the executable of their program."""
    problems = []
    for program, names in frozen.items():
        with open(programs / program, "rb") as file, mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ) as content:
            problems += [f"{program} lost {name}" for name in names if content.find(name.encode()) < 0]
    return problems
