"""Prints a line for every failed step, from NATS. It continues where it stopped.

    pip install nats-py
    python3 subscribe.py nats://10.0.0.8:4222

For a site's own servers, name all hosts, and add the directory that has ca.pem and
nats-subscriber-password:

    python3 subscribe.py tls://10.0.7.5:4222,tls://10.0.7.6:4222,tls://10.0.7.7:4222 /etc/bessemer

It reconnects without limit. If a server closes the connection for good, it exits with code 1.
"""

import asyncio
import json
import ssl
import sys
from pathlib import Path
from typing import Any

import nats


def site_login(directory: Path) -> dict[str, Any]:
    return {
        "tls": ssl.create_default_context(cafile=directory / "ca.pem"),
        "user": "subscriber",
        "password": (directory / "nats-subscriber-password").read_text().strip(),
    }


async def report(error: Exception) -> None:
    print(f"NATS: {error!r}", file=sys.stderr)


async def main(urls: str, login: dict[str, Any]) -> None:
    # A host that loses power closes no connection, so only missed pings reveal it.
    connection = await nats.connect(
        urls.split(","), max_reconnect_attempts=-1, ping_interval=5, error_cb=report, **login
    )
    subscription = await connection.jetstream().subscribe(
        "bessemer.events.node.*", stream="BESSEMER_EVENTS", durable="failed-steps", manual_ack=True
    )
    async for message in subscription.messages:
        # A record above the server's size limit comes without a payload.
        record = json.loads(message.data) if message.data else None
        if record and record["event"]["type"] == "node.step_failed":
            node = (message.headers or {}).get("Bessemer-Node-Name", record["subject"])
            data = record["event"]["data"]
            print(f"{node}: {data['reason']}: {data['message']}", flush=True)
        await message.ack()
    sys.exit(f"the connection is closed: {connection.last_error}")


if __name__ == "__main__":
    asyncio.run(main(sys.argv[1], site_login(Path(sys.argv[2])) if len(sys.argv) > 2 else {}))
