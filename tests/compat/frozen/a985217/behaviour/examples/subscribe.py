"""Prints a line for every failed step, from NATS. It continues where it stopped.

    pip install nats-py
    python3 subscribe.py nats://10.0.0.8:4222
"""

import asyncio
import json
import sys

import nats


async def main(url: str) -> None:
    connection = await nats.connect(url)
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
    asyncio.run(main(sys.argv[1]))
