"""Verifies the events since the last run, and saves the new checkpoint as HASH@REVISION.

    verify_history.py checkpoint
    verify_history.py https://10.0.0.1:6385 checkpoint --ca ca.pem --token-file auditor.token

It finds the site and its credentials as the `bessemer` command does.
With `--nats URL`, it verifies the NATS stream against the cluster's tip. This needs nats-py.
Exit codes: 0 verified, 1 broken, 2 cannot verify, 3 incomplete.
"""

import argparse
import asyncio
import os
import ssl
import sys
from pathlib import Path
from typing import Any

from bessemer import AsyncClient, ChainVerifier, Checkpoint, HistoryBroken, HistoryIncomplete, Verified
from bessemer.v1.event_pb2 import ListEventsRequest


async def verify_stream(client: AsyncClient, after: Checkpoint | None, args: argparse.Namespace) -> Verified:
    import nats

    login: dict[str, Any] = {}
    if args.nats_password_file:
        password = args.nats_password_file.read_text().strip()
        tls = ssl.create_default_context(cafile=client.ca_file)
        login = {"user": "subscriber", "password": password, "tls": tls}
    verifier, tip = ChainVerifier(after), await client.history_tip()
    async with await nats.connect(args.nats, **login) as connection:
        # The stream is not in revision order, so each run reads it from its start.
        subscription = await connection.jetstream().subscribe(
            "bessemer.events.>", stream="BESSEMER_EVENTS", ordered_consumer=True
        )
        has_more = True
        while has_more or verifier.checkpoint.revision < tip.revision:
            try:
                message = await subscription.next_msg(timeout=args.idle_seconds)
            except asyncio.TimeoutError:
                break
            has_more = message.metadata.num_pending > 0
            try:
                verifier.add_message(message)
            except HistoryIncomplete as error:
                if error.reason != "NO_PAYLOAD":
                    raise
                request = ListEventsRequest(after_revision=error.revision - 1, page_size=1)
                verifier.add_message(message, *(await client.events.ListEvents(request)).events)
    return verifier.finish(tip)


def save(path: Path, checkpoint: Checkpoint) -> None:
    temporary = path.with_name(f"{path.name}.new")
    with temporary.open("w") as file:
        print(checkpoint, file=file, flush=True)
        os.fsync(file.fileno())
    temporary.replace(path)


async def main(args: argparse.Namespace) -> None:
    after = Checkpoint.parse(args.checkpoint.read_text()) if args.checkpoint.exists() else None
    client = AsyncClient.from_environment(args.context, urls=args.api, ca_file=args.ca, token_file=args.token_file)
    async with client:
        verified = await (verify_stream(client, after, args) if args.nats else client.verify_history(after))
    save(args.checkpoint, verified.tip)
    print(f"verified {verified.count} events after revision {verified.after.revision}\ntip {verified.tip}")


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("api", nargs="?", help="the site's URLs, separated by commas; they use no context")
    parser.add_argument("--context", help="a context of the `bessemer` command")
    parser.add_argument("checkpoint", type=Path, help="the file to resume from, and to update")
    parser.add_argument("--ca", type=Path, help="the site's certificate authority")
    parser.add_argument("--token-file", type=Path, help="a token with the role `auditor`")
    parser.add_argument("--nats", metavar="URL", help="read the events from this NATS server")
    parser.add_argument("--nats-password-file", type=Path, help="a site's nats-subscriber-password")
    parser.add_argument("--idle-seconds", type=float, default=30, help="the longest wait for a NATS message")
    try:
        asyncio.run(main(parser.parse_intermixed_args()))
    except Exception as error:
        # An uncaught exception would exit with 1, and so report an outage as a broken history.
        print(f"{type(error).__name__}: {error}", file=sys.stderr)
        sys.exit(1 if isinstance(error, HistoryBroken) else 3 if isinstance(error, HistoryIncomplete) else 2)
