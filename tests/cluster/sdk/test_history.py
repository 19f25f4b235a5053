"""Verification of a real cluster's history, from `Watch` and from a real NATS server."""

import asyncio
import shutil
import sys
import unittest
import uuid

import grpc
import nats
from tests.testbed import web
from tests.testbed.cluster import REPOSITORY

from bessemer import CannotVerify, ChainVerifier, Checkpoint, Client, HistoryBroken, HistoryIncomplete, Verified
from bessemer.v1 import node_pb2 as pb
from bessemer.v1.chassis_pb2 import CreateChassisRequest

from .clients import SECONDS, ClientCase
from .fleet import Fleet

STREAM = "BESSEMER_EVENTS"
MAX_PAYLOAD = 8192


def create(client, **extra):
    spec = pb.NodeSpec(driver="fake", owner="red", driver_info={"fake_password": "hunter2"}, extra=extra)
    client.nodes.CreateNode(pb.CreateNodeRequest(spec=spec))


def cli_tip(fleet, *options):
    return Checkpoint.parse(fleet.cli("event", "verify", *options).split()[-1])


def example(fleet, *options):
    program = REPOSITORY / "sdk/python/examples/verify_history.py"
    return fleet.run(sys.executable, program, fleet.urls[0], "checkpoint", "--ca", fleet.ca_file, *options)


class WatchedHistory(ClientCase):
    @classmethod
    def setUpClass(cls):
        cls.fleet = cls.enterClassContext(Fleet())
        cls.fleet.start_all()

    def setUp(self):
        self.admin = self.login("--role=admin")
        create(self.admin)

    def token(self, *options):
        return self.fleet.json("token", "issue", f"user-{uuid.uuid4().hex}", *options)["token"]

    def login(self, *options):
        credentials = grpc.ssl_channel_credentials(self.fleet.ca_file.read_bytes())
        return self.connect(self.fleet.urls, credentials=credentials, token=self.token(*options))

    def test_verify_as_auditor_agrees_with_the_cli_and_resumes(self):
        auditor, before = self.login("--role=auditor"), cli_tip(self.fleet)
        first = auditor.verify_history()
        self.assertGreaterEqual(first.count, before.revision)
        create(self.admin)
        second = auditor.verify_history(before)
        self.assertEqual(second.after, before)
        self.assertGreater(second.tip.revision, first.tip.revision)
        cli_tip(self.fleet, f"--against={first.tip}", f"--against={second.tip}")

    def test_verify_refuses_callers_without_the_complete_records(self):
        cases = (["--role=reader"], "MASKED"), (["--role=operator", "--project=red"], "PERMISSION_DENIED")
        for options, reason in cases:
            with self.assertRaises(CannotVerify) as raised:
                self.login(*options).verify_history()
            self.assertEqual(raised.exception.reason, reason)

    def test_add_event_follows_only_an_unfiltered_watch(self):
        start = self.admin.verify_history().tip
        verifier = ChainVerifier(start)
        with self.admin.watch(start.revision, timeout=SECONDS) as events:
            create(self.admin)
            tip = self.admin.history_tip()
            while verifier.checkpoint != tip:
                verifier.add_event(next(events))
        self.assertEqual(verifier.finish(), Verified(start, tip))
        with self.admin.watch(0, types=["node.created"], timeout=SECONDS) as events:
            self.assertRaises(HistoryIncomplete, ChainVerifier().add_event, next(events))

    def test_example_saves_a_checkpoint_only_for_an_auditor(self):
        for role, status in ("reader", 2), ("auditor", 0):
            token = self.fleet.write("token", self.token(f"--role={role}"))
            result = example(self.fleet, "--token-file", token)
            self.assertEqual(result.returncode, status, result.stderr)
            self.assertEqual((self.fleet.dir / "checkpoint").exists(), status == 0)


class AsyncWatchedHistory(WatchedHistory):
    is_async = True


class RestoredHistory(unittest.TestCase):
    def test_verify_rejects_a_checkpoint_that_a_restore_lost(self):
        with Fleet() as fleet, Client(fleet.urls, **fleet.options) as client:
            fleet.start("api")
            client.chassis.CreateChassis(CreateChassisRequest())
            kept = client.verify_history().tip
            fleet.cli("cluster", "backup", "backup")
            for _ in range(5):
                client.chassis.CreateChassis(CreateChassisRequest())
            lost = client.verify_history(kept).tip
            fleet.stop("api")
            shutil.rmtree(fleet.dir / "api")
            address = fleet.address("api")
            fleet.cli("cluster", "restore", "backup", "--data-dir=api", "--member-id=1", "--address", address)
            fleet.start("api")
            # The new history is first shorter than the lost one, then as long, and then longer.
            for _ in range(7):
                self.assertRaises(HistoryBroken, client.verify_history, lost)
                client.chassis.CreateChassis(CreateChassisRequest())
            cli_tip(fleet, f"--against={client.verify_history(kept).tip}")


class PublishedHistory(ClientCase):
    def setUp(self):
        self.fleet = fleet = self.enterContext(Fleet())
        self.url, self.saved = f"nats://{fleet.address('nats')}", fleet.dir / "checkpoint"
        config = fleet.write("nats.conf", f"listen: {fleet.address('nats')}\nmax_payload: {MAX_PAYLOAD}\n")
        fleet.serve("nats", ["nats-server", "--config", config, "--jetstream", "--store_dir", fleet.dir])
        fleet.wait_until(lambda: web.is_listening(fleet.port("nats")), "NATS to listen")
        fleet.start("api")
        fleet.start("conductor", nats={"url": self.url})
        self.token = fleet.write("token", fleet.issue_token("audrey", "auditor"))
        self.client = self.connect(fleet.urls, credentials=fleet.credentials)
        create(self.client, rack="original")
        create(self.client, large="x" * MAX_PAYLOAD)
        fleet.wait_until(lambda: self.jetstream(lambda it: it.streams_info()), "the stream")

    def jetstream(self, action):
        async def run():
            async with await nats.connect(self.url, connect_timeout=SECONDS) as connection:
                return await action(connection.jetstream(timeout=SECONDS))

        return asyncio.run(run())

    def verify(self, status, text, idle_seconds=SECONDS):
        result = example(self.fleet, "--token-file", self.token, "--nats", self.url, "--idle-seconds", idle_seconds)
        self.assertEqual(result.returncode, status, result.stderr)
        self.assertRegex(result.stdout + result.stderr, text)

    def test_example_verifies_the_stream_and_resumes(self):
        revision = 0
        for _ in range(2):
            create(self.client)
            before = cli_tip(self.fleet)
            self.verify(0, f"after revision {revision}\n")
            saved = Checkpoint.parse(self.saved.read_text())
            cli_tip(self.fleet, f"--against={saved}")
            revision = saved.revision
            self.assertGreaterEqual(revision, before.revision)

    def test_example_rejects_a_changed_stream(self):
        async def read(jetstream):
            state = (await jetstream.stream_info(STREAM)).state
            return [await jetstream.get_msg(STREAM, it) for it in range(state.first_seq, state.last_seq + 1)]

        def replace_stream(messages):
            async def write(jetstream):
                await jetstream.purge_stream(STREAM)
                for it in messages:
                    headers = {name: value for name, value in it.headers.items() if name.startswith("Bessemer-")}
                    await jetstream.publish(it.subject, it.data or b"", headers=headers)

            self.jetstream(write)

        self.verify(0, "verified")
        self.saved.unlink()
        # The conductor would repair the stream.
        self.fleet.kill("conductor")
        messages = sorted(self.jetstream(read), key=lambda it: int(it.headers["Bessemer-Revision"]))
        self.assertTrue(any(not it.data for it in messages))
        target = next(it for it in messages if b"original" in (it.data or b""))
        others = [it for it in messages if it is not target]
        altered = target.evolve(data=target.data.replace(b"original", b"tampered"))
        duplicate = target.evolve(headers=target.headers | {"Bessemer-Hash": "ab" * 32})
        moved = target.evolve(subject="bessemer.events.cluster")
        for stream in [*others, altered], [*messages, duplicate], [*others, moved]:
            replace_stream(stream)
            self.verify(1, f"HistoryBroken: revision {target.headers['Bessemer-Revision']}:")
        for stream in messages[1:], others, messages[:-1]:
            replace_stream(stream)
            self.verify(3, "HistoryIncomplete", idle_seconds=0.5)
        self.assertFalse(self.saved.exists())
