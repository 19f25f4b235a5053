"""A conductor that dies, and a machine that loses a part."""

import json

import pytest

from tests.testbed.checks import wait_until
from tests.testbed.processes import run
from tests.testbed.vm.disks import image_options
from tests.testbed.vm.qemu import BOOT_SECONDS, tap
from tests.testbed.vm.server import NODE

from .steps import add_disk, config_drive, enroll, expect_system, start

pytestmark = pytest.mark.full(shard=8)


def test_takeover(server, images):
    """The node's conductor is killed in the middle of the image's write, and the other one finishes."""
    start(server, images, members=3, conductors=2)
    add_disk(server)
    enroll(server)
    server.order("provide")

    def is_half_written():
        status = server.status()
        received = int(status.get("progress", {}).get("wire_bytes", 0))
        return received and 2 * received >= int(status["deployment"]["image"]["pack_size_bytes"])

    # The machine receives about 16 MiB.
    run(*"tc qdisc add dev lan root tbf rate 4mbit burst 128kb latency 200ms".split())
    options = *image_options(images / "os.qcow2"), config_drive(server, "second.example")
    server.cluster.cli("node", "deploy", NODE, *options)
    wait_until(is_half_written, "half of the image", BOOT_SECONDS)
    before = server.status()["claim"]
    server.cluster.crash(before["conductor_id"])
    run(*"tc qdisc delete dev lan root".split())
    wait_until(lambda: server.cluster.state(NODE) in ("active", "deploy failed"), "the deployment", BOOT_SECONDS)
    expect_system(server, "second.example")

    after = server.status()["claim"]
    assert after["conductor_id"] != before["conductor_id"]
    assert int(after["epoch"]) > int(before["epoch"])
    completed = [json.dumps(it) for it in server.events() if it["type"] == "node.step_completed"]
    assert sum("deploy.write_image" in it for it in completed) == 1
    server.cluster.start_again(before["conductor_id"], server.cluster.programs)


def test_parts(server, images):
    """A machine loses one of its two network cards. Its next cleaning finds that, and it is not allocated."""
    start(server, images)
    add_disk(server)
    first_card = server.machine.cards
    # Its network is empty, so that the agent has only one route to the cluster.
    server.machine.cards = first_card + tap(server.lab, "spare", "52:54:01:00:00:02")
    enroll(server, "--resource-class=two-cards")
    server.order("provide")
    status = server.status()
    assert status.get("fitness_checked_at"), "the cleaning has checked nothing"
    assert not status.get("alerts")
    assert status["availability"] == "free"

    server.order("manage")
    server.order("power off")
    server.machine.cards = first_card
    server.order("provide")
    (alert,) = server.status()["alerts"]
    assert (alert["source"], alert["severity"]) == ("parts", "critical")
    assert "1 of its 2 network devices" in alert["message"]

    allocate = "allocation", "create", "--resource-class=two-cards", "--count=1"
    refusal = server.cluster.run("bessemer", *allocate, env=server.cluster.client_env)
    assert refusal.returncode and "critical alert" in refusal.stderr
    # No node may have an alert at the end of a test.
    server.cluster.cli("node", "delete", NODE)
