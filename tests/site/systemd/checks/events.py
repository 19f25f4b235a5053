"""The event stream, as a subscriber outside the site sees it."""

import asyncio
import json
import logging
import threading
import uuid
from collections.abc import AsyncIterator, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import asynccontextmanager, contextmanager
from typing import Any

import nats

from tests.testbed.checks import Failure, check

from ..host import Host
from ..rack import Rack, check_equal, eventually

STREAM = "BESSEMER_EVENTS"
REPLY_SECONDS = 5

# asyncio warns whenever nats-py closes a TLS connection.
logging.getLogger("asyncio").setLevel(logging.ERROR)


def the_stream_has_every_event(rack: Rack) -> None:
    for host in rack.hosts:
        eventually(check_stream, host)


def the_stream_has_three_replicas(rack: Rack) -> None:
    async def inspect() -> None:
        async with _connection(rack.hosts[-1]) as connection:
            info = await connection.jetstream().stream_info(STREAM)
        check_equal(info.config.num_replicas, 3, "replicas")
        followers = [bool(replica.current and not replica.offline) for replica in info.cluster.replicas or []]
        check(info.cluster.leader and followers == [True, True], f"replicas are not current: {info.cluster}")

    eventually(lambda: asyncio.run(inspect()))


def subscribers_need_the_password_and_cannot_write(rack: Rack) -> None:
    async def refusal(host: Host, subject: str, password: str = "") -> str:
        try:
            async with _connection(host, password) as connection:
                await connection.request(subject, b"{}", timeout=1)
        except Failure as failure:
            return str(failure).lower()
        raise Failure(f"{host} answered a request to {subject}")

    for host in rack.hosts:
        message = asyncio.run(refusal(host, f"$JS.API.STREAM.INFO.{STREAM}", "wrong"))
        check("authorization violation" in message, message)
    for subject in "bessemer.events.cluster", f"$JS.API.STREAM.PURGE.{STREAM}":
        message = asyncio.run(refusal(rack.hosts[-1], subject))
        check("permissions violation" in message, message)


def stream_leader(rack: Rack) -> Host:
    async def inspect() -> Host:
        async with _connection(rack.hosts[-1]) as connection:
            info = await connection.jetstream().stream_info(STREAM)
        check(info.cluster.leader, "the stream has no leader")
        # A server is named after its slot, which is not always its host's id.
        (leader,) = (host for host in rack.hosts if f'"{info.cluster.leader}"' in host.etc("nats.conf").read_text())
        return leader

    return eventually(lambda: asyncio.run(inspect()))


def write(host: Host) -> str:
    """Adds an event to the ledger, and returns a text that only this event has."""
    marker = uuid.uuid4().hex
    host.shell(f"bessemer chassis create --description {marker}")
    return marker


@contextmanager
def writing(host: Host) -> Iterator[None]:
    """Writes in the background. No write may fail or be lost."""
    stop = threading.Event()

    def repeat() -> list[str]:
        written = [write(host)]
        while not stop.wait(0.5):
            written.append(write(host))
        return written

    with ThreadPoolExecutor() as pool:
        writer = pool.submit(repeat)
        try:
            yield
        finally:
            stop.set()
    records(host, writer.result())


def records(host: Host, markers: list[str]) -> list[Any]:
    """Returns the records of these writes. The ledger must have each once, in this order."""
    found = [(marker, record) for _, record in history(host) for marker in markers if marker in str(record)]
    check_equal([marker for marker, _ in found], markers, f"acknowledged writes on {host}")
    return [record for _, record in found]


def history(host: Host) -> list[tuple[str, Any]]:
    """Returns the hash and the record of each event in the ledger."""
    host.shell("bessemer event export events.jsonl")
    lines = host.path("/root/events.jsonl").read_text().splitlines()
    return [(event["hash"], event["record"]) for event in map(json.loads, lines)]


def check_stream(host: Host) -> None:
    stream, ledger = asyncio.run(_read(host)), history(host)
    missing = [(event[1]["revision"], event[1]["subject"]) for event in ledger if event not in stream]
    check(not missing, f"NATS on {host} lacks {len(missing)} of {len(ledger)} events, first {missing[:1]}")
    check_equal(len(stream), len(ledger), f"messages on {host}")
    sequences: dict[str, int] = {}
    for _, record in stream:
        subject = record["subject"]
        sequences[subject] = sequences.get(subject, 0) + 1
        check_equal(record["sequence"], sequences[subject], f"next event of {subject}")


async def _read(host: Host) -> list[tuple[str, Any]]:
    async with _connection(host) as connection:
        subscription = await connection.jetstream().subscribe("bessemer.events.>", stream=STREAM, ordered_consumer=True)
        events = []
        while True:
            message = await subscription.next_msg(REPLY_SECONDS)
            events.append((message.headers["Bessemer-Hash"], json.loads(message.data)))
            if message.metadata.num_pending == 0:
                return events


@asynccontextmanager
async def _connection(host: Host, password: str = "") -> AsyncIterator[Any]:
    errors: list[str] = []

    async def record(error: Exception) -> None:
        errors.append(str(error))

    login = {"user": "subscriber", "password": password or host.etc("nats-subscriber-password").read_text().strip()}
    once = {"allow_reconnect": False, "max_reconnect_attempts": 1, "reconnect_time_wait": 0}
    url = f"tls://{host}:4222"
    try:
        connection = await nats.connect(url, tls=host.tls(), error_cb=record, **once, **login)
        try:
            yield connection
        finally:
            await connection.close()
    except (nats.errors.Error, OSError) as error:
        raise Failure(f"{url}: {error!r} {error} {errors}") from None
