"""Prints a line for every failed step, from NATS. It continues where it stopped.

    pip install nats-py
    python3 subscribe.py nats://10.0.0.8:4222

For a site's own servers, name all hosts, and add the directory that has ca.pem and
nats-subscriber-password:

    python3 subscribe.py tls://10.0.7.5:4222,tls://10.0.7.6:4222,tls://10.0.7.7:4222 /etc/bessemer

It reconnects without limit, and reads a rebuilt stream from its start. If a server
closes the connection for good, it exits with code 1.
"""

import asyncio
import json
import ssl
import sys
from pathlib import Path
from typing import Any

import nats
from nats.aio.client import Client
from nats.aio.msg import Msg


def site_login(directory: Path) -> dict[str, Any]:
    return {
        "tls": ssl.create_default_context(cafile=directory / "ca.pem"),
        "user": "subscriber",
        "password": (directory / "nats-subscriber-password").read_text().strip(),
    }


async def report(error: Exception) -> None:
    print(f"NATS: {error!r}", file=sys.stderr)


def show(message: Msg) -> None:
    # A record above the server's size limit comes without a payload.
    record = json.loads(message.data) if message.data else None
    if record and record["event"]["type"] == "node.step_failed":
        node = (message.headers or {}).get("Bessemer-Node-Name", record["subject"])
        data = record["event"]["data"]
        print(f"{node}: {data['reason']}: {data['message']}", flush=True)


async def follow(connection: Client) -> None:
    """Fails if the consumer is lost, as it is when the stream is rebuilt."""
    # A push consumer would stay bound to the connection of a host that has lost power.
    subscription = await connection.jetstream().pull_subscribe(
        "bessemer.events.node.*", stream="BESSEMER_EVENTS", durable="step-failures"
    )
    try:
        while True:
            try:
                messages = await subscription.fetch(100, timeout=10)
            except asyncio.TimeoutError:  # noqa: UP041, for Python 3.10
                await subscription.consumer_info()
                continue
            for message in messages:
                show(message)
                await message.ack()
    finally:
        await subscription.unsubscribe()


async def main(urls: str, login: dict[str, Any]) -> None:
    # A host that loses power closes no connection, so only missed pings reveal it.
    connection = await nats.connect(
        urls.split(","), max_reconnect_attempts=-1, ping_interval=5, error_cb=report, **login
    )
    while not connection.is_closed:
        try:
            await follow(connection)
        except nats.errors.Error as error:
            await report(error)
            await asyncio.sleep(1)
    sys.exit(f"the connection is closed: {connection.last_error}")


if __name__ == "__main__":
    asyncio.run(main(sys.argv[1], site_login(Path(sys.argv[2])) if len(sys.argv) > 2 else {}))
