"""Runs deploy/compose as docs/guides/containers.md describes, with faults during deployments.

Needs Docker, and without a registry also the images of deploy/compose/local-bases.
"""

import hashlib
import json
import os
import subprocess
import time
from functools import cache, partial
from itertools import cycle
from urllib.parse import quote

import pytest

from tests.testbed import tools, web
from tests.testbed.checks import wait_until
from tests.testbed.cluster import REPOSITORY
from tests.testbed.namespace import online
from tests.testbed.processes import run

pytestmark = [pytest.mark.full(shard=15), pytest.mark.usefixtures("site")]

DIRECTORY = REPOSITORY / "deploy/compose"
IMAGE, PROJECT = "bessemer:dev", "bessemer-trial"
NETWORK = f"{PROJECT}_default"
# The container with a person's commands, which no test kills.
OPERATOR = f"{PROJECT}-operator"
MACHINES = 8
IMAGE_BYTES = 1 << 30
# The image that the next deployment writes differs from the one on the disks.
IMAGES = cycle(["a.raw", "b.raw"])


@cache
def compose_program():
    has_plugin = subprocess.run(["docker", "compose", "version"], capture_output=True).returncode == 0
    return ["docker", "compose"] if has_plugin else ["docker-compose"]


def compose(*words):
    return run(*compose_program(), "--project-name", PROJECT, "--file", DIRECTORY / "compose.yaml", *words)


def container(service):
    return compose("ps", "-q", service).strip()


def operator(*command):
    return run("docker", "exec", OPERATOR, *command)


def query(*words):
    return json.loads(operator("bessemer", *words, "-o", "json"))


def states():
    return [node["status"]["provision_state"] for node in query("node", "list")]


def wait(observe, expected, seconds=60):
    """Polls `observe`, also while it fails."""
    seen = None

    def holds():
        nonlocal seen
        time.sleep(0.4)
        try:
            seen = observe()
        except (AssertionError, OSError) as error:
            seen = error
        return seen == expected

    try:
        wait_until(holds, repr(expected), seconds)
    except AssertionError as error:
        raise AssertionError(f"{error}; last seen: {seen}") from None


def wait_for_state(state, count, seconds=60):
    wait(lambda: states().count(state), count, seconds)


def unhealthy():
    def is_healthy(state):
        return state["Status"] == "running" and ("Health" not in state or state["Health"]["Status"] == "healthy")

    containers = json.loads(run("docker", "inspect", *compose("ps", "-q").split()))
    return [it["Name"] for it in containers if not is_healthy(it["State"])]


@pytest.fixture(scope="module")
def images(tmp_path_factory):
    """The containers' /srv/images, with two images that have bytes of their own and much that is empty."""
    tools.packages("sfdisk:fdisk", "qemu-img:qemu-utils", "strip:binutils")
    directory = tmp_path_factory.mktemp("images")
    directory.chmod(0o755)
    for file in directory / next(IMAGES), directory / next(IMAGES):
        file.write_bytes(os.urandom(100 << 20))
        os.truncate(file, IMAGE_BYTES)
        file.chmod(0o644)
        run("sfdisk", "--quiet", "--label", "dos", file, stdin=",\n")
    return directory


@pytest.fixture(scope="module")
def site(images, pytestconfig):
    # Docker publishes the ports on the host's loopback.
    with online(), pytest.MonkeyPatch.context() as patch:
        if not pytestconfig.getoption("compose_no_build"):
            run(DIRECTORY / "build", "--debug", seconds=1800)
        assert (DIRECTORY / "images").is_dir(), "images/ is missing, so Docker would create it for root"
        patch.setenv("BESSEMER_IMAGES", str(images))
        try:
            compose("up", "--detach")
            wait(unhealthy, [])
            options = [f"--name={OPERATOR}", f"--network={NETWORK}", "--user=root", "--entrypoint=sleep"]
            options += ["--env=BESSEMER_API=http://api-1:6385,http://api-2:6385,http://api-3:6385"]
            volumes = f"{DIRECTORY}:/compose", f"{images}:/srv/images", f"{PROJECT}_racks:/racks"
            run("docker", "run", "--detach", *options, *(f"--volume={it}:ro" for it in volumes), IMAGE, "infinity")
            operator("bessemer", "apply", "-f", "/compose/machines.yaml")
            wait_for_state("available", MACHINES)
            yield
        finally:
            subprocess.run(["docker", "rm", "--force", OPERATOR], capture_output=True)
            print(compose("ps"), compose("logs", "--no-color", "--tail=15"))
            if not pytestconfig.getoption("compose_keep"):
                compose("down", "--volumes", "--timeout=1")


def test_the_image_has_its_tools_and_does_not_run_as_root():
    script = """
        test "$(id -u)" != 0
        dnsmasq --test --conf-file=/usr/share/bessemer/network-boot/dnsmasq.conf
        test -r /usr/lib/ipxe/snponly.efi -a -r /usr/lib/ipxe/undionly.kpxe
        command -v bessemer-bench"""
    run("docker", "run", "--rm", "--network=none", IMAGE, "sh", "-exc", script)


def test_the_sample_image_deploys_and_rest_undeploys_it(images):
    nodes = "rack1-n01", "fake-n01"
    operator("bessemer", "image", "sample", "/tmp/sample.qcow2")
    run("docker", "cp", f"{OPERATOR}:/tmp/sample.qcow2", images)
    run("qemu-img", "convert", images / "sample.qcow2", images / "sample.raw")
    operator("bessemer", "apply", "-f", "/compose/fake-machines.yaml")
    wait_for_state("available", MACHINES + 2)
    operator("bessemer", "node", "deploy", *nodes, "--image", "/tmp/sample.qcow2")
    wait_for_state("active", 2, 120)
    # This is the sample's partition. The partition tables are adapted to the disk.
    operator("cmp", "--ignore-initial=1M", "--bytes=254M", "/srv/images/sample.raw", "/racks/0/disk")

    for port in 6380, 6381, 6382:
        assert web.request("GET", f"http://127.0.0.1:{port}/v1/nodes/rack1-n01").json()["provision_state"] == "active"
    for node in nodes:
        url = f"http://127.0.0.1:6380/v1/nodes/{node}/states/provision"
        assert web.request("PUT", url, {"target": "deleted"}).status == 202
    wait_for_state("available", MACHINES + 2, 120)


def leader():
    return f"api-{query('cluster', 'status')['status']['leader_id']}"


def lose(service, seconds=10):
    """Kills a container and starts it again, like a host that is lost and repaired."""
    lost = container(service)
    run("docker", "kill", lost)
    time.sleep(seconds)
    run("docker", "start", lost)


def cut_off(service):
    run("docker", "network", "disconnect", NETWORK, container(service))
    time.sleep(20)
    run("docker", "network", "connect", "--alias", service, NETWORK, container(service))


FAULTS = {
    "leader-killed": lambda: lose(leader()),
    "conductor-killed": partial(lose, "conductor-1"),
    "image-cache-killed": partial(lose, "image-cache-1"),
    "nats-killed": partial(lose, "nats-1"),
    "machines-lose-power": partial(lose, "machines", 1),
    "leader-cut-off": lambda: cut_off(leader()),
    "prometheus-killed": partial(lose, "prometheus"),
}


@pytest.mark.parametrize("fault", FAULTS)
def test_deployments_survive(images, fault):
    name, verb = next(IMAGES), "rebuild" if "active" in states() else "deploy"
    with (images / name).open("rb") as file:
        options = f"--image=file:///srv/images/{name}", f"--checksum={hashlib.file_digest(file, 'sha256').hexdigest()}"
    operator("bessemer", "node", verb, f"rack1-n[01-{MACHINES:02}]", *options)
    wait(lambda: sum(it.startswith(("deploy", "wait")) for it in states()) > 3, True)
    FAULTS[fault]()
    wait_for_state("active", MACHINES, 300)
    for number in range(MACHINES):
        operator("cmp", f"--bytes={IMAGE_BYTES}", f"/srv/images/{name}", f"/racks/{number}/disk")


def test_nothing_is_lost_in_the_end():
    def metric(expression):
        response = web.request("GET", f"http://127.0.0.1:9090/api/v1/query?query={quote(expression)}")
        assert response.status == 200
        return [it["value"][1] for it in response.json()["data"]["result"]]

    wait(unhealthy, [])
    operator("bessemer", "event", "verify")
    wait(partial(metric, "count(up == 1)"), ["7"])
    wait(partial(metric, "max(bessemer_conductor_unpublished_subjects)"), ["0"])
