"""Prints a line for every failed step, from NATS. It continues where it stopped.

    pip install nats-py
    python3 subscribe.py nats://10.0.0.8:4222

For a site's own servers, add the directory that has ca.pem and nats-subscriber-password:

    python3 subscribe.py tls://10.0.7.5:4222 /etc/bessemer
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


async def main(url: str, login: dict[str, Any]) -> None:
    connection = await nats.connect(url, **login)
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


if __name__ == "__main__":
    asyncio.run(main(sys.argv[1], site_login(Path(sys.argv[2])) if len(sys.argv) > 2 else {}))
