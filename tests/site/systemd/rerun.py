"""Runs a test in new mount and PID namespaces, whose end removes every process, mount and address.

pytest cannot enter them itself. A fixture builds its inputs and yields a `Rerun`, and the hook
below then starts a second pytest for this one test. There, the same fixture finds the `inputs`.
"""

import json
import os
import subprocess
import sys
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

import pytest

from tests.testbed import tools
from tests.testbed.checks import check
from tests.testbed.cluster import BIN, REPOSITORY

INPUTS = "BESSEMER_TEST_INPUTS"


@dataclass(frozen=True)
class Rerun:
    inputs: Mapping[str, Path]
    # A command that runs its arguments, and so the second pytest.
    prefix: Sequence[str]


def inputs() -> dict[str, Path]:
    """Returns nothing in the first pytest."""
    if INPUTS not in os.environ:
        check(os.geteuid() == 0, "this test must run as root, to create namespaces")
        return {}
    check((os.getppid(), os.getpid()) == (1, 2), f"{INPUTS} is set outside the namespaces of a test")
    return {name: Path(path) for name, path in json.loads(os.environ[INPUTS]).items()}


@pytest.hookimpl(tryfirst=True)
def pytest_pyfunc_call(pyfuncitem: pytest.Function) -> bool | None:
    rerun = next((it for it in pyfuncitem.funcargs.values() if isinstance(it, Rerun)), None)
    if not rerun:
        return None
    tools.packages("tini:tini")
    command = [*rerun.prefix, "unshare", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc", "tini", "--"]
    # The file system may become read-only, so the second pytest keeps no files on it.
    command += [sys.executable, "-PBum", "pytest", "--verbose", "--capture=no", "--override-ini=cache_dir=/run/pytest"]
    # The caller's proxies, contexts and credentials must not apply.
    env = {"PATH": os.environ["PATH"], "BESSEMER_BIN": str(BIN), INPUTS: json.dumps(rerun.inputs, default=str)}
    if subprocess.call([*command, pyfuncitem.nodeid], cwd=REPOSITORY, env=env):
        pytest.fail("failed in its namespaces; see the captured output", pytrace=False)
    return True
