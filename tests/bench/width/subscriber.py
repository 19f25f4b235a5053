"""A blocking subscriber of the site's NATS server."""

import asyncio
import logging
import ssl
import threading
from collections.abc import Callable, Coroutine
from pathlib import Path
from typing import Any, TypeVar

import nats
from nats.js.api import AckPolicy, ConsumerConfig

STREAM = "BESSEMER_EVENTS"
MESSAGE_SECONDS = 120
BATCH = 1000

T = TypeVar("T")


class Subscriber:
    def __init__(self, host: str, etc: Path) -> None:
        # The loop runs all the time, because the server expects answers to its pings.
        self._loop = asyncio.new_event_loop()
        threading.Thread(target=self._loop.run_forever, daemon=True).start()
        tls = ssl.create_default_context(cafile=etc / "ca.pem")
        password = (etc / "nats-subscriber-password").read_text().strip()
        self._client = self._run(nats.connect(f"tls://{host}:4222", tls=tls, user="subscriber", password=password))

    def close(self) -> None:
        # asyncio warns about how nats-py ends a TLS connection.
        logging.getLogger("asyncio").setLevel(logging.ERROR)
        self._run(self._client.close())
        self._loop.call_soon_threadsafe(self._loop.stop)

    def listen(self, subject: str) -> Callable[[str], str]:
        """Subscribes. The result waits for the first message that contains a text, and unsubscribes."""
        subscription = self._run(self._client.subscribe(subject))
        self._run(self._client.flush())

        async def receive(text: str) -> str:
            try:
                while text not in (payload := (await subscription.next_msg(MESSAGE_SECONDS)).data.decode()):
                    pass
                return str(payload)
            finally:
                await subscription.unsubscribe()

        return lambda text: self._run(receive(text))

    def replay(self, subject: str) -> str:
        """Reads the stored messages with a new consumer, and returns their payloads."""

        async def read() -> str:
            config = ConsumerConfig(ack_policy=AckPolicy.NONE, inactive_threshold=MESSAGE_SECONDS)
            stream = self._client.jetstream(timeout=MESSAGE_SECONDS)
            consumer = await stream.pull_subscribe(subject, stream=STREAM, config=config)
            info = await consumer.consumer_info()
            payloads: list[bytes] = []
            while (missing := (info.num_pending or 0) - len(payloads)) > 0:
                payloads += [it.data for it in await consumer.fetch(min(missing, BATCH), MESSAGE_SECONDS)]
            await consumer.unsubscribe()
            await stream.delete_consumer(STREAM, info.name)
            return b"\n".join(payloads).decode()

        return self._run(read())

    def _run(self, work: Coroutine[Any, Any, T]) -> T:
        return asyncio.run_coroutine_threadsafe(work, self._loop).result()
