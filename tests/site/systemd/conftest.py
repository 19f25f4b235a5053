import shutil
from collections.abc import Iterator

import pytest

from tests.testbed import tools
from tests.testbed.cluster import BIN
from tests.testbed.processes import run

from . import artifacts, cgroups, rerun
from .rack import Inputs, Rack

pytest_pyfunc_call = rerun.pytest_pyfunc_call


@pytest.fixture
def rack(request: pytest.FixtureRequest, subtests: pytest.Subtests) -> Iterator[Rack | rerun.Rerun]:
    """A rack without hosts. An indirect parameter names the release of `inputs.old_package`."""
    if inputs := rerun.inputs():
        run("mount", "-t", "tmpfs", "-o", "mode=755", "tmpfs", "/run")
        run("mount", "--bind", cgroups.hierarchy(), cgroups.MOUNT)
        with Rack(Inputs(**inputs), subtests) as opened:
            yield opened
        return

    tools.packages("systemd-nspawn:systemd-container", "ip:iproute2", "nft:nftables")
    tools.packages("socat:socat", "openssl:openssl", "curl:curl")
    logs = artifacts.CACHE / "logs" / request.function.__name__
    shutil.rmtree(logs, ignore_errors=True)
    logs.mkdir(parents=True)
    print(f"the journals and the commands with their output are in {logs}")
    inputs = {"root": artifacts.root_file_system(), "package": artifacts.package(BIN), "logs": logs}
    if release := getattr(request, "param", None):
        inputs["old_package"] = artifacts.old_package(release)
    with cgroups.temporary() as group:
        yield rerun.Rerun(inputs, cgroups.enter(group))
