"""The blocking client's streams as gRPC calls, and their errors as gRPC's errors."""

import copy
import gc
import pickle
import re
import threading

import grpc
import pytest
from grpc import StatusCode

from bessemer import ClientClosed, Refused, Stream, TimedOut, Unreachable
from bessemer._core.status import decode
from bessemer.v1.cluster_pb2 import BackupRequest, BackupResponse
from bessemer.v1.event_pb2 import WatchRequest, WatchResponse
from bessemer.v1.event_pb2_grpc import EventServiceStub
from bessemer.v1.node_pb2 import GetNodeRequest

from .clients import SECONDS
from .mock_member import fail, hang

pytestmark = pytest.mark.full(shard=4)

PIECE = BackupResponse()
START = WatchResponse(revision=5)
NOT_FOUND = fail("NOT_FOUND", "NODE_NOT_FOUND")


@pytest.fixture
def flavour():
    return "blocking"


@pytest.fixture
def backup_client(connect, new_member):
    return lambda *steps: connect([new_member().on("Backup", *steps).url], limit_seconds=0.1)


@pytest.fixture
def backup(backup_client):
    return lambda *steps, **options: backup_client(*steps).cluster.Backup(BackupRequest(), **options)


def error_of(function):
    with pytest.raises(Exception) as raised:
        function()
    return raised.value


def check_refusal(error):
    assert isinstance(error, grpc.RpcError)
    assert isinstance(error, grpc.Call)
    assert error.code() is StatusCode.NOT_FOUND
    assert error.details() == "scripted failure"
    assert [it.key for it in error.trailing_metadata()] == ["grpc-status-details-bin"]
    assert decode(error).info.reason == "NODE_NOT_FOUND"
    assert (error.is_active(), error.cancelled(), error.cancel()) == (False, False, False)

    assert isinstance(error, Refused)
    # Identity implies that `==`, `in`, `match`, `hash` and `.name` work.
    assert error.code is StatusCode.NOT_FOUND
    assert (error.reason, repr(error)) == ("NODE_NOT_FOUND", "Refused('scripted failure')")


def test_refusal_has_both_interfaces_before_and_after_the_first_response(backup):
    check_refusal(error_of(lambda: backup(NOT_FOUND)))
    check_refusal(error_of(lambda: list(backup(PIECE, NOT_FOUND))))


def test_refusal_survives_pickling_and_copying(backup):
    error = error_of(lambda: backup(NOT_FOUND))
    check_refusal(pickle.loads(pickle.dumps(error)))
    check_refusal(copy.deepcopy(error))


def test_other_errors_have_a_status(backup, backup_client):
    def close_client():
        client = backup_client(PIECE, hang)
        stream = client.cluster.Backup(BackupRequest())
        client.close()
        list(stream)

    for kind, code, text, function in (
        (Unreachable, StatusCode.UNAVAILABLE, "^scripted failure$", lambda: backup(fail())),
        (Unreachable, StatusCode.INTERNAL, "^scripted", lambda: list(backup(PIECE, fail("INTERNAL")))),
        (TimedOut, StatusCode.DEADLINE_EXCEEDED, "Backup", lambda: list(backup(PIECE, hang, timeout=0.2))),
        (ClientClosed, StatusCode.CANCELLED, "closed", close_client),
    ):
        raised = error_of(function)
        for error in raised, pickle.loads(pickle.dumps(raised)):
            assert isinstance(error, kind)
            assert isinstance(error, grpc.RpcError)
            assert error.code() is code
            assert re.search(text, error.details())


def test_unary_call_and_watch_raise_no_rpc_error_but_have_it_as_cause(connect, new_member):
    client = connect([new_member().on("GetNode", NOT_FOUND).on("Watch", START, NOT_FOUND).url])
    for function in lambda: client.nodes.GetNode(GetNodeRequest()), lambda: next(client.watch()):
        error = error_of(function)
        assert type(error) is Refused
        assert error.__cause__.code() is StatusCode.NOT_FOUND


def test_opening_a_stream_of_a_closed_client_raises_no_rpc_error(backup_client):
    client = backup_client(PIECE)
    client.cluster.Backup(BackupRequest())
    client.close()
    assert type(error_of(lambda: client.cluster.Backup(BackupRequest()))) is ClientClosed


def test_stream_has_every_method_of_a_grpc_stream(cleanup, connect, member):
    member.on("Watch", lambda it: it.send_initial_metadata([("a", "b")]), START, hang)
    channel = cleanup.enter_context(grpc.insecure_channel(member.url.removeprefix("http://")))
    plain = EventServiceStub(channel).Watch(WatchRequest())
    stream = connect([member.url]).events.Watch(WatchRequest())
    names = {name for name in set(dir(plain)) - set(dir(Exception)) if not name.startswith("_")}
    assert names - set(dir(stream)) == set()
    for kind in grpc.Call, grpc.Future, Stream:
        assert isinstance(stream, kind)

    def observe(call):
        active = [call.next(), call.is_active(), call.running(), call.done(), call.time_remaining()]
        active += [call.initial_metadata(), type(error_of(lambda: call.result(0)))]
        ended = [call.cancel(), call.cancel(), call.cancelled(), call.is_active(), call.code(), call.details()]
        return active, ended, type(error_of(call.exception))

    assert observe(stream) == observe(plain)
    assert list(stream) == []


def test_end_is_reported_without_a_further_read(backup):
    for steps, code in ([], StatusCode.OK), ([NOT_FOUND], StatusCode.NOT_FOUND):
        stream, ended = backup(PIECE, *steps), threading.Event()
        assert stream.add_callback(ended.set)
        next(stream)
        assert ended.wait(SECONDS)
        assert (stream.code(), stream.is_active(), stream.cancel()) == (code, False, False)
        assert not stream.add_callback(ended.set)
    assert error_of(lambda: next(stream)) is stream.exception()


def test_reading_ahead_loses_no_response(connect, member):
    responses = [WatchResponse(revision=revision) for revision in range(1, 300)]
    member.on("Watch", *responses[:100], fail()).on("Watch", *responses[100:], hang)
    stream = connect([member.url]).events.Watch(WatchRequest(), timeout=SECONDS)
    assert [next(stream) for _ in responses if stream.is_active()] == responses
    assert stream.time_remaining() < SECONDS


def test_closing_the_client_ends_an_unread_stream(backup_client):
    client = backup_client(PIECE, hang)
    stream, ended = client.cluster.Backup(BackupRequest()), threading.Event()
    stream.add_done_callback(lambda call: call is stream and ended.set())
    client.close()
    assert ended.wait(SECONDS)
    assert stream.code() is StatusCode.CANCELLED


def test_dropping_a_stream_cancels_it_after_a_failover_and_while_reading_ahead(cleanup, connect, member):
    gc.disable()
    cleanup.callback(gc.enable)
    cancelled = threading.Event()
    member.on("Watch", START, fail())
    member.on("Watch", lambda context: context.add_callback(cancelled.set), START, hang)
    stream = connect([member.url]).events.Watch(WatchRequest(), timeout=2 * SECONDS)
    assert [next(stream), next(stream), stream.is_active()] == [START, START, True]
    del stream
    assert cancelled.wait(SECONDS)
