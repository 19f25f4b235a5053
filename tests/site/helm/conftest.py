import os
from collections.abc import Generator, Iterator
from contextlib import closing
from pathlib import Path

import pytest

from tests.release.upgrade.build import build_commit
from tests.testbed import tools
from tests.testbed.checks import check
from tests.testbed.cluster import BIN, REPOSITORY
from tests.testbed.processes import Processes, run

from ..systemd import rerun
from . import images, network
from .control_plane import ControlPlane, ready_since
from .infrastructure import Infrastructure
from .isolation import WORK, isolate
from .machine import serve_sample
from .node import Node
from .release import Release
from .released import COMMITS
from .shutdowns import clean_shutdowns

pytest_pyfunc_call = rerun.pytest_pyfunc_call


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--helm-image", metavar="NAME", help="pods run this Docker image, instead of the built programs")
    parser.addoption("--helm-old-bin", type=Path, metavar="DIR", help="the previous release; default: build it")


@pytest.fixture
def kubernetes_programs(monkeypatch: pytest.MonkeyPatch) -> None:
    kubernetes = (f"kubernetes-{it}=1.34" for it in ("server", "node", "client"))
    monkeypatch.setenv("PATH", str(tools.conda(*kubernetes, "kubernetes-helm", "etcd")), prepend=os.pathsep)


@pytest.fixture
def site(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> Iterator[Release | rerun.Rerun]:
    """An empty namespace in a new cluster. With a version as an indirect parameter, its image is there too."""
    if not (inputs := rerun.inputs()):
        _install(request, monkeypatch)
        yield rerun.Rerun(_inputs(request), ["unshare", "--cgroup", "--uts", "--ipc"])
        return
    isolate()
    network.create()
    with Processes(WORK) as processes:
        api = _start_kubernetes(processes, images.assemble(**inputs))
        serve_sample(processes)
        yield Release(processes, api, request.function.__name__.removeprefix("test_"))


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call(item: pytest.Function) -> Generator[None, None, None]:
    """A fixture cannot do this, because it does not see the exception of its test."""
    if not isinstance(site := item.funcargs.get("site"), Release):
        return (yield)
    with clean_shutdowns(site):
        try:
            yield
        except Exception:
            site.print_state()
            raise
        site.kubectl("delete", "namespace", site.namespace)


def _install(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> None:
    has_v1 = ":memory:" in Path("/proc/self/cgroup").read_text()
    check(has_v1, "needs cgroup v1, and this host has only v2; boot with systemd.unified_cgroup_hierarchy=0")
    check(Path("/proc/sys/net/bridge").exists(), "needs the kernel module br_netfilter; load it with modprobe")
    tools.packages(
        *(f"{it}:{it}" for it in ("iptables", "containerd", "runc", "debootstrap", "curl", "openssl", "nats-server")),
        *("ip:iproute2", "/usr/lib/cni/bridge:containernetworking-plugins", "strip:binutils", "qemu-img:qemu-utils"),
    )
    request.getfixturevalue("kubernetes_programs")
    monkeypatch.setenv("PATH", str(tools.conda("coredns")), prepend=os.pathsep)


def _inputs(request: pytest.FixtureRequest) -> dict[str, Path]:
    """Returns the arguments of `images.assemble`."""
    if image := request.config.getoption("helm_image"):
        inputs = {"base": request.getfixturevalue("tmp_path") / "image.tar"}
        container = run("docker", "create", "--pull=never", image).strip()
        request.addfinalizer(lambda: run("docker", "rm", container))
        run("docker", "export", "--output", inputs["base"], container)
    else:
        script = Path(__file__).with_name("base-image")
        recipe = script.read_text() + (REPOSITORY / "deploy/container/packages").read_text()
        base = tools.installed("helm-base", recipe, lambda it: run(script, it / "tar", seconds=images.SLOW_SECONDS))
        inputs = {"base": base / "tar", "programs": BIN}
    if version := getattr(request, "param", None):
        inputs["old_programs"] = (request.config.getoption("helm_old_bin") or build_commit(COMMITS[version])).resolve()
    return inputs


def _start_kubernetes(processes: Processes, archive: Path) -> ControlPlane:
    def count_ready_nodes() -> int:
        return sum(bool(ready_since(it)) for it in api.call("GET", "nodes")["items"])

    api = ControlPlane(processes)
    for name in network.NODES:
        Node(processes, name, archive)
    archive.unlink()
    processes.enter_context(closing(Infrastructure(api)))
    processes.wait_until(lambda: count_ready_nodes() == len(network.NODES), "ready nodes")
    return api
