"""Verification of a real cluster's history, from `Watch` and from a real NATS server."""

import asyncio
import re
import shutil
import uuid

import grpc
import nats
import pytest

from bessemer import CannotVerify, ChainVerifier, Checkpoint, Client, HistoryBroken, HistoryIncomplete, Verified
from bessemer.v1 import node_pb2 as pb
from bessemer.v1.chassis_pb2 import CreateChassisRequest
from tests.testbed import tools, web
from tests.testbed.cluster import REPOSITORY

from . import PYTHON
from .clients import SECONDS
from .fleet import as_admin, credentials

pytestmark = pytest.mark.full(shard=4)

STREAM = "BESSEMER_EVENTS"
MAX_PAYLOAD = 8192


def create(client, **extra):
    spec = pb.NodeSpec(driver="fake", owner="red", driver_info={"fake_password": "hunter2"}, extra=extra)
    client.nodes.CreateNode(pb.CreateNodeRequest(spec=spec))


def cli_tip(cluster, *options):
    return Checkpoint.parse(cluster.cli("event", "verify", *options).split()[-1])


def example(cluster, *options):
    program = REPOSITORY / "sdk/python/examples/verify_history.py"
    return cluster.run(*PYTHON, program, cluster.member_urls()[0], "checkpoint", "--ca", cluster.ca_file, *options)


def new_token(cluster, *options):
    return cluster.json("token", "issue", f"user-{uuid.uuid4().hex}", *options)["token"]


@pytest.fixture
def login(cluster, connect):
    """Starts the cluster. The result makes a client with a new token."""
    cluster.start_all()
    authority = grpc.ssl_channel_credentials(cluster.ca_file.read_bytes())
    return lambda *options: connect(cluster.member_urls(), credentials=authority, token=new_token(cluster, *options))


@pytest.fixture
def admin(login):
    admin = login("--role=admin")
    create(admin)
    return admin


def test_verify_as_auditor_agrees_with_the_cli_and_resumes(admin, cluster, login):
    auditor, before = login("--role=auditor"), cli_tip(cluster)
    first = auditor.verify_history()
    assert first.count >= before.revision
    create(admin)
    second = auditor.verify_history(before)
    assert second.after == before
    assert second.tip.revision > first.tip.revision
    cli_tip(cluster, f"--against={first.tip}", f"--against={second.tip}")


def test_verify_refuses_callers_without_the_complete_records(login, admin):
    cases = (["--role=reader"], "MASKED"), (["--role=operator", "--project=red"], "PERMISSION_DENIED")
    for options, reason in cases:
        with pytest.raises(CannotVerify) as raised:
            login(*options).verify_history()
        assert raised.value.reason == reason


def test_add_event_follows_only_an_unfiltered_watch(admin):
    start = admin.verify_history().tip
    verifier = ChainVerifier(start)
    with admin.watch(start.revision, timeout=SECONDS) as events:
        create(admin)
        tip = admin.history_tip()
        while verifier.checkpoint != tip:
            verifier.add_event(next(events))
    assert verifier.finish() == Verified(start, tip)
    with admin.watch(0, types=["node.created"], timeout=SECONDS) as events:
        with pytest.raises(HistoryIncomplete):
            ChainVerifier().add_event(next(events))


def test_example_saves_a_checkpoint_only_for_an_auditor(cluster, admin):
    for role, status in ("reader", 2), ("auditor", 0):
        token = cluster.write("token", new_token(cluster, f"--role={role}"))
        result = example(cluster, "--token-file", token)
        assert result.returncode == status, result.stderr
        assert (cluster.dir / "checkpoint").exists() == (status == 0)


def test_verify_rejects_a_checkpoint_that_a_restore_lost(cluster):
    with Client(cluster.member_urls(), **as_admin(cluster)) as client:
        cluster.start("api")
        client.chassis.CreateChassis(CreateChassisRequest())
        kept = client.verify_history().tip
        cluster.cli("cluster", "backup", "backup")
        for _ in range(5):
            client.chassis.CreateChassis(CreateChassisRequest())
        lost = client.verify_history(kept).tip
        cluster.stop("api")
        shutil.rmtree(cluster.dir / "api")
        address = cluster.address("api")
        cluster.cli("cluster", "restore", "backup", "--data-dir=api", "--member-id=1", "--address", address)
        cluster.start("api")
        # The new history is first shorter than the lost one, then as long, and then longer.
        for _ in range(7):
            with pytest.raises(HistoryBroken):
                client.verify_history(lost)
            client.chassis.CreateChassis(CreateChassisRequest())
        cli_tip(cluster, f"--against={client.verify_history(kept).tip}")


@pytest.fixture
def publishing(cluster):
    """Starts a cluster that publishes to NATS, and returns an admin's client."""
    tools.packages("nats-server:nats-server")
    config = cluster.write("nats.conf", f"listen: {cluster.address('nats')}\nmax_payload: {MAX_PAYLOAD}\n")
    cluster.serve("nats", ["nats-server", "--config", config, "--jetstream", "--store_dir", cluster.dir])
    cluster.wait_until(lambda: web.is_listening(cluster.port("nats")), "NATS to listen")
    cluster.start("api")
    cluster.start("conductor", nats={"url": nats_url(cluster)})
    cluster.write("token", cluster.issue_token("audrey", "auditor"))
    with Client(cluster.member_urls(), credentials=credentials(cluster), limit_seconds=SECONDS) as client:
        create(client, rack="original")
        create(client, large="x" * MAX_PAYLOAD)
        cluster.wait_until(lambda: with_jetstream(cluster, lambda it: it.streams_info()), "the stream")
        yield client


def nats_url(cluster):
    return f"nats://{cluster.address('nats')}"


def with_jetstream(cluster, action):
    async def run():
        async with await nats.connect(nats_url(cluster), connect_timeout=SECONDS) as connection:
            return await action(connection.jetstream(timeout=SECONDS))

    return asyncio.run(run())


def verify_stream(cluster, status, text, idle_seconds=SECONDS):
    result = example(cluster, "--token-file", "token", "--nats", nats_url(cluster), "--idle-seconds", idle_seconds)
    assert result.returncode == status, result.stderr
    assert re.search(text, result.stdout + result.stderr)


def test_example_verifies_the_stream_and_resumes(cluster, publishing):
    revision = 0
    for _ in range(2):
        create(publishing)
        before = cli_tip(cluster)
        verify_stream(cluster, 0, f"after revision {revision}\n")
        saved = Checkpoint.parse((cluster.dir / "checkpoint").read_text())
        cli_tip(cluster, f"--against={saved}")
        revision = saved.revision
        assert revision >= before.revision


def test_example_rejects_a_changed_stream(cluster, publishing):
    async def read(jetstream):
        state = (await jetstream.stream_info(STREAM)).state
        return [await jetstream.get_msg(STREAM, it) for it in range(state.first_seq, state.last_seq + 1)]

    def replace_stream(messages):
        async def write(jetstream):
            await jetstream.purge_stream(STREAM)
            for it in messages:
                headers = {name: value for name, value in it.headers.items() if name.startswith("Bessemer-")}
                await jetstream.publish(it.subject, it.data or b"", headers=headers)

        with_jetstream(cluster, write)

    verify_stream(cluster, 0, "verified")
    (cluster.dir / "checkpoint").unlink()
    # The conductor would repair the stream.
    cluster.crash("conductor")
    messages = sorted(with_jetstream(cluster, read), key=lambda it: int(it.headers["Bessemer-Revision"]))
    assert any(not it.data for it in messages)
    target = next(it for it in messages if b"original" in (it.data or b""))
    others = [it for it in messages if it is not target]
    altered = target.evolve(data=target.data.replace(b"original", b"tampered"))
    duplicate = target.evolve(headers=target.headers | {"Bessemer-Hash": "ab" * 32})
    moved = target.evolve(subject="bessemer.events.cluster")
    for stream in [*others, altered], [*messages, duplicate], [*others, moved]:
        replace_stream(stream)
        verify_stream(cluster, 1, f"HistoryBroken: revision {target.headers['Bessemer-Revision']}:")
    for stream in messages[1:], others, messages[:-1]:
        replace_stream(stream)
        verify_stream(cluster, 3, "HistoryIncomplete", idle_seconds=0.5)
    assert not (cluster.dir / "checkpoint").exists()
