"""The manual's NATS subscriber, on three real servers."""

import asyncio
import json
import signal
import sys
import time

import nats
import pytest

from tests.testbed import tools, web
from tests.testbed.checks import wait_until
from tests.testbed.cluster import REPOSITORY
from tests.testbed.processes import Processes

from .clients import SECONDS

pytestmark = pytest.mark.full(shard=4)

EXAMPLE = REPOSITORY / "docs/examples/subscribe.py"
HOSTS = ["127.0.0.2", "127.0.0.3", "127.0.0.4"]


def urls(hosts, port=4222):
    return [f"nats://{host}:{port}" for host in hosts]


async def ignore(_error):
    """The caller retries."""


async def publish_failure(hosts, node):
    connection = await nats.connect(urls(hosts), allow_reconnect=False, error_cb=ignore)
    try:
        stream = connection.jetstream()
        if len(hosts) == len(HOSTS):
            await stream.add_stream(name="BESSEMER_EVENTS", subjects=["bessemer.events.>"], num_replicas=3)
        event = {"type": "node.step_failed", "data": {"reason": "HARDWARE", "message": "broken"}}
        await stream.publish(f"bessemer.events.node.{node}", json.dumps({"subject": node, "event": event}).encode())
    finally:
        await connection.close()


def has_client(host):
    return web.request("GET", f"http://{host}:8222/connz").json()["num_connections"] > 0


def start_server(processes, host):
    options = ["--name", host, "--addr", host, "--http_port", "8222", "--jetstream", "--store_dir", host]
    options += ["--cluster_name", "site", "--cluster", f"nats://{host}:6222", "--routes", ",".join(urls(HOSTS, 6222))]
    return processes.spawn(host, ["nats-server", *options])


def publish(hosts, node):
    deadline = time.monotonic() + SECONDS
    while True:
        try:
            return asyncio.run(publish_failure(hosts, node))
        except (nats.errors.Error, OSError):
            if time.monotonic() > deadline:
                raise
            time.sleep(0.5)


def test_example_survives_a_host_that_closes_no_connection():
    def expect_line(node):
        wait_until(lambda: f"{node}: HARDWARE: broken" in processes.log("example"), f"the line `{node}`", SECONDS)

    tools.packages("nats-server:nats-server")
    with Processes() as processes:
        servers = {host: start_server(processes, host) for host in HOSTS}
        publish(HOSTS, "before")
        processes.spawn("example", [sys.executable, EXAMPLE, ",".join(urls(HOSTS))])
        expect_line("before")

        [lost] = filter(has_client, HOSTS)
        servers[lost].send_signal(signal.SIGSTOP)
        publish([host for host in HOSTS if host != lost], "after")
        expect_line("after")
