"""Images, deployments and erasure, judged by the machines' disks."""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import guide
import network
from host import Host
from lab import Lab, check_equal, eventually
from model.disks import BLOCK, MIB
from model.machine import Running
from servers import DISK_BYTES, image
from tests.testbed.checks import check

GOLDEN = "golden"
COPIES = 2


def upload(host: Host, name: str) -> None:
    file = host.path(f"/root/{name}.raw")
    file.write_bytes(image(name))
    host.follow(guide.UPLOAD, file=f"./{file.name}", name=name)
    file.unlink()


def set_up(lab: Lab, count: int) -> None:
    """Enrolls machines, and deploys a pinned upload to them."""
    host = lab.hosts[0]
    lab.enroll(count)
    upload(host, GOLDEN)
    host.follow(guide.PIN)
    host.shell(f"bessemer node deploy {_names(lab)} --image {GOLDEN} --provide --wait")
    check_deployed(lab, GOLDEN)


def check_deployed(lab: Lab, name: str) -> None:
    nodes = _statuses(lab)
    for server in lab.servers:
        status = nodes[server.node]
        check_equal(status["provision_state"], "active", f"{server.node} ({status.get('last_error')})")
        check(server.content().startswith(image(name)), f"the disk of {server.node} differs from {name}")
        check_equal(server.running, Running.SYSTEM, f"what {server.node} runs")


def rebuild(lab: Lab, name: str) -> None:
    _order_rebuild(lab, name, "--wait")
    check_deployed(lab, name)


def the_pinned_image_deploys(lab: Lab) -> None:
    rebuild(lab, GOLDEN)


def a_new_upload_deploys(lab: Lab) -> None:
    name = f"upload-{len(lab.hosts[0].query('image list'))}"
    upload(lab.hosts[0], name)
    rebuild(lab, name)


@contextmanager
def deploying(lab: Lab) -> Iterator[None]:
    """Inside, half of the machines are booting and half are writing. All must then finish."""
    booting, writing = lab.servers[::2], lab.servers[1::2]

    def are_under_way() -> None:
        nodes = _statuses(lab)
        for server in booting:
            check_equal(server.running, Running.STALLED, f"what {server.node} runs")
        for server in writing:
            steps = nodes[server.node]["plan"]["steps"]
            running = [step["name"] for step in steps if "started_at" in step and "finished_at" not in step]
            check_equal(running, ["write_image"], f"running steps of {server.node}")

    for server in booting:
        server.stalls = True
    with network.slow_image_downloads():
        _order_rebuild(lab, GOLDEN)
        eventually(are_under_way)
        yield
    for server in booting:
        server.proceed()
    eventually(check_deployed, lab, GOLDEN)


def the_pinned_image_has_two_copies(lab: Lab) -> None:
    def has_copies(host: Host) -> None:
        images = [each for each in host.query("image list") if each["name"] == GOLDEN]
        check_equal([each.get("pinned") for each in images], [True], f"pins of the images named {GOLDEN} on {host}")
        pattern = f"{images[0]['resolved']['id']}*"
        holders = [str(each) for each in lab.hosts if any(each.path("/var/lib/bessemer/image-cache").rglob(pattern))]
        check(len(holders) >= COPIES, f"{GOLDEN} is only on {holders}")

    for host in lab.hosts:
        eventually(has_copies, host)


def undeploy_erases_the_data(lab: Lab) -> None:
    check(not _undeploy_leaves_data(lab), "the tenant's data is still on the disk")


def the_erasure_setting_holds_under_every_leader(lab: Lab) -> None:
    lab.hosts[0].follow(guide.SET)
    for host in lab.hosts:
        check("deploy.erase_devices_priority" in host.follow(guide.SHOW_SETTINGS), f"{host} lacks the setting")
        host.shell(f"bessemer cluster transfer-leader {host.id}")
        undeploy_erases_the_data(lab)
    lab.hosts[-1].follow(guide.UNSET)
    check(_undeploy_leaves_data(lab), "the disk is erased without the setting")


def _undeploy_leaves_data(lab: Lab) -> bool:
    host, server = lab.hosts[-1], lab.servers[0]
    data = image("tenant")[MIB : MIB + BLOCK]
    with server.disks["root"].path.open("r+b") as disk:
        disk.seek(DISK_BYTES // 2)
        disk.write(data)
    host.shell(f"bessemer node undeploy {server.node} --wait")
    is_left = data in server.content()
    host.shell(f"bessemer node deploy {server.node} --image {GOLDEN} --wait")
    return is_left


def _order_rebuild(lab: Lab, name: str, options: str = "") -> None:
    for server in lab.servers:
        server.disks["root"].write_user_data()
    lab.hosts[-1].shell(f"bessemer node rebuild {_names(lab)} --image {name} {options}")


def _names(lab: Lab) -> str:
    return " ".join(server.node for server in lab.servers)


def _statuses(lab: Lab) -> dict[str, Any]:
    return {server.node: lab.hosts[-1].query(f"node show {server.node}")["status"] for server in lab.servers}
