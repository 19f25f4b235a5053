"""The manual's NATS subscriber, on three real servers."""

import asyncio
import json
import os
import signal
import subprocess
import sys
import tempfile
import time
import unittest
from http.client import HTTPConnection
from pathlib import Path

import nats

from .clients import SECONDS

EXAMPLE = Path(__file__).parents[2] / "docs/examples/subscribe.py"
# Each run has loopback addresses of its own, so the ports can be fixed.
HOSTS = [f"127.{210 + number}.{os.getpid() >> 8 & 255}.{os.getpid() & 255}" for number in range(3)]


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
    connection = HTTPConnection(host, 8222, timeout=SECONDS)
    try:
        connection.request("GET", "/connz")
        return json.load(connection.getresponse())["num_connections"] > 0
    finally:
        connection.close()


class Subscriber(unittest.TestCase):
    def setUp(self):
        self.directory = Path(self.enterContext(tempfile.TemporaryDirectory()))

    def start(self, name, *command):
        with (self.directory / f"{name}.log").open("w") as log:
            process = subprocess.Popen(command, stdout=log, stderr=log)
        self.addCleanup(process.wait)
        self.addCleanup(process.kill)
        return process

    def start_server(self, host):
        return self.start(
            host,
            *("nats-server", "--name", host, "--addr", host, "--http_port", "8222"),
            *("--jetstream", "--store_dir", self.directory / host, "--cluster_name", "site"),
            *("--cluster", f"nats://{host}:6222", "--routes", ",".join(urls(HOSTS, 6222))),
        )

    def publish(self, hosts, node):
        deadline = time.monotonic() + SECONDS
        while True:
            try:
                return asyncio.run(publish_failure(hosts, node))
            except (nats.errors.Error, OSError):
                if time.monotonic() > deadline:
                    raise
                time.sleep(0.5)

    def expect_line(self, node):
        log = self.directory / "example.log"
        deadline = time.monotonic() + SECONDS
        while f"{node}: HARDWARE: broken" not in log.read_text():
            self.assertLess(time.monotonic(), deadline, log.read_text())
            time.sleep(0.2)

    def test_example_survives_a_host_that_closes_no_connection(self):
        servers = {host: self.start_server(host) for host in HOSTS}
        self.publish(HOSTS, "before")
        self.start("example", sys.executable, EXAMPLE, ",".join(urls(HOSTS)))
        self.expect_line("before")

        [lost] = filter(has_client, HOSTS)
        servers[lost].send_signal(signal.SIGSTOP)
        self.publish([host for host in HOSTS if host != lost], "after")
        self.expect_line("after")
