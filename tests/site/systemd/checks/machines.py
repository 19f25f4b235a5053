"""Images, deployments and erasure, judged by the machines' disks."""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from tests.cluster.model.disks import BLOCK, MIB
from tests.cluster.model.machine import Running
from tests.testbed.checks import check

from .. import guide, network
from ..host import Host
from ..rack import Rack, check_equal, eventually
from ..servers import DISK_BYTES, image

GOLDEN = "golden"
COPIES = 2


def upload(host: Host, name: str) -> None:
    file = host.path(f"/root/{name}.raw")
    file.write_bytes(image(name))
    host.follow(guide.UPLOAD, file=f"./{file.name}", name=name)
    file.unlink()


def set_up(rack: Rack, count: int) -> None:
    """Enrolls machines, and deploys a pinned upload to them."""
    host = rack.hosts[0]
    rack.enroll(count)
    upload(host, GOLDEN)
    host.follow(guide.PIN)
    host.shell(f"bessemer node deploy {_names(rack)} --image {GOLDEN} --provide --wait")
    check_deployed(rack, GOLDEN)


def check_deployed(rack: Rack, name: str) -> None:
    nodes = _statuses(rack)
    for server in rack.servers:
        status = nodes[server.node]
        check_equal(status["provision_state"], "active", f"{server.node} ({status.get('last_error')})")
        check(server.content().startswith(image(name)), f"the disk of {server.node} differs from {name}")
        check_equal(server.running, Running.SYSTEM, f"what {server.node} runs")


def rebuild(rack: Rack, name: str) -> None:
    _order_rebuild(rack, name, "--wait")
    check_deployed(rack, name)


def the_pinned_image_deploys(rack: Rack) -> None:
    rebuild(rack, GOLDEN)


def a_new_upload_deploys(rack: Rack) -> None:
    name = f"upload-{len(rack.hosts[0].query('image list'))}"
    upload(rack.hosts[0], name)
    rebuild(rack, name)


@contextmanager
def deploying(rack: Rack) -> Iterator[None]:
    """Inside, half of the machines are booting and half are writing. All must then finish."""
    booting, writing = rack.servers[::2], rack.servers[1::2]

    def are_under_way() -> None:
        nodes = _statuses(rack)
        for server in booting:
            check_equal(server.running, Running.STALLED, f"what {server.node} runs")
        for server in writing:
            steps = nodes[server.node]["plan"]["steps"]
            running = [step["name"] for step in steps if "started_at" in step and "finished_at" not in step]
            check_equal(running, ["write_image"], f"running steps of {server.node}")

    for server in booting:
        server.stalls = True
    with network.slow_image_downloads():
        _order_rebuild(rack, GOLDEN)
        eventually(are_under_way)
        yield
    for server in booting:
        server.proceed()
    eventually(check_deployed, rack, GOLDEN)


def the_pinned_image_has_two_copies(rack: Rack) -> None:
    def has_copies(host: Host) -> None:
        images = [each for each in host.query("image list") if each["name"] == GOLDEN]
        check_equal([each.get("pinned") for each in images], [True], f"pins of the images named {GOLDEN} on {host}")
        pattern = f"{images[0]['resolved']['id']}*"
        holders = [str(each) for each in rack.hosts if any(each.path("/var/lib/bessemer/image-cache").rglob(pattern))]
        check(len(holders) >= COPIES, f"{GOLDEN} is only on {holders}")

    for host in rack.hosts:
        eventually(has_copies, host)


def undeploy_erases_the_data(rack: Rack) -> None:
    check(not _undeploy_leaves_data(rack), "the tenant's data is still on the disk")


def the_erasure_setting_holds_under_every_leader(rack: Rack) -> None:
    rack.hosts[0].follow(guide.SET)
    for host in rack.hosts:
        check("deploy.erase_devices_priority" in host.follow(guide.SHOW_SETTINGS), f"{host} lacks the setting")
        host.shell(f"bessemer cluster transfer-leader {host.id}")
        undeploy_erases_the_data(rack)
    rack.hosts[-1].follow(guide.UNSET)
    check(_undeploy_leaves_data(rack), "the disk is erased without the setting")


def _undeploy_leaves_data(rack: Rack) -> bool:
    host, server = rack.hosts[-1], rack.servers[0]
    data = image("tenant")[MIB : MIB + BLOCK]
    with server.disks["root"].path.open("r+b") as disk:
        disk.seek(DISK_BYTES // 2)
        disk.write(data)
    host.shell(f"bessemer node undeploy {server.node} --wait")
    is_left = data in server.content()
    host.shell(f"bessemer node deploy {server.node} --image {GOLDEN} --wait")
    return is_left


def _order_rebuild(rack: Rack, name: str, options: str = "") -> None:
    for server in rack.servers:
        server.disks["root"].write_user_data()
    rack.hosts[-1].shell(f"bessemer node rebuild {_names(rack)} --image {name} {options}")


def _names(rack: Rack) -> str:
    return " ".join(server.node for server in rack.servers)


def _statuses(rack: Rack) -> dict[str, Any]:
    return {server.node: rack.hosts[-1].query(f"node show {server.node}")["status"] for server in rack.servers}
