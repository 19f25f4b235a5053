"""The blocking client's streams as gRPC calls, and their errors as gRPC's errors."""

import copy
import gc
import pickle
import threading

import grpc
from grpc import StatusCode

from bessemer import ClientClosed, Refused, Stream, TimedOut, Unreachable
from bessemer._core.status import decode
from bessemer.v1.cluster_pb2 import BackupRequest, BackupResponse
from bessemer.v1.event_pb2 import WatchRequest, WatchResponse
from bessemer.v1.event_pb2_grpc import EventServiceStub
from bessemer.v1.node_pb2 import GetNodeRequest

from .clients import SECONDS, ClientCase
from .mock_member import MockMember, fail, hang

PIECE = BackupResponse()
START = WatchResponse(revision=5)
NOT_FOUND = fail("NOT_FOUND", "NODE_NOT_FOUND")


class StreamCase(ClientCase):
    def backup(self, *steps, **options):
        self.client = self.connect([MockMember(self).on("Backup", *steps).url], limit_seconds=0.1)
        return self.client.cluster.Backup(BackupRequest(), **options)

    def error_of(self, function):
        try:
            function()
        except Exception as error:
            return error
        self.fail("nothing was raised")


class StreamErrors(StreamCase):
    def check_refusal(self, error):
        self.assertIsInstance(error, grpc.RpcError)
        self.assertIsInstance(error, grpc.Call)
        self.assertIs(error.code(), StatusCode.NOT_FOUND)
        self.assertEqual(error.details(), "scripted failure")
        self.assertEqual([it.key for it in error.trailing_metadata()], ["grpc-status-details-bin"])
        self.assertEqual(decode(error).info.reason, "NODE_NOT_FOUND")
        self.assertEqual((error.is_active(), error.cancelled(), error.cancel()), (False, False, False))

        self.assertIsInstance(error, Refused)
        # Identity implies that `==`, `in`, `match`, `hash` and `.name` work.
        self.assertIs(error.code, StatusCode.NOT_FOUND)
        self.assertEqual((error.reason, repr(error)), ("NODE_NOT_FOUND", "Refused('scripted failure')"))

    def test_refusal_has_both_interfaces_before_and_after_the_first_response(self):
        self.check_refusal(self.error_of(lambda: self.backup(NOT_FOUND)))
        self.check_refusal(self.error_of(lambda: list(self.backup(PIECE, NOT_FOUND))))

    def test_refusal_survives_pickling_and_copying(self):
        error = self.error_of(lambda: self.backup(NOT_FOUND))
        self.check_refusal(pickle.loads(pickle.dumps(error)))
        self.check_refusal(copy.deepcopy(error))

    def test_other_errors_have_a_status(self):
        def close_client():
            stream = self.backup(PIECE, hang)
            self.client.close()
            list(stream)

        for kind, code, text, function in (
            (Unreachable, StatusCode.UNAVAILABLE, "^scripted failure$", lambda: self.backup(fail())),
            (Unreachable, StatusCode.INTERNAL, "^scripted", lambda: list(self.backup(PIECE, fail("INTERNAL")))),
            (TimedOut, StatusCode.DEADLINE_EXCEEDED, "Backup", lambda: list(self.backup(PIECE, hang, timeout=0.2))),
            (ClientClosed, StatusCode.CANCELLED, "closed", close_client),
        ):
            with self.subTest(code):
                raised = self.error_of(function)
                for error in raised, pickle.loads(pickle.dumps(raised)):
                    self.assertIsInstance(error, kind)
                    self.assertIsInstance(error, grpc.RpcError)
                    self.assertIs(error.code(), code)
                    self.assertRegex(error.details(), text)

    def test_unary_call_and_watch_raise_no_rpc_error_but_have_it_as_cause(self):
        client = self.connect([MockMember(self).on("GetNode", NOT_FOUND).on("Watch", START, NOT_FOUND).url])
        for function in lambda: client.nodes.GetNode(GetNodeRequest()), lambda: next(client.watch()):
            error = self.error_of(function)
            self.assertIs(type(error), Refused)
            self.assertIs(error.__cause__.code(), StatusCode.NOT_FOUND)

    def test_opening_a_stream_of_a_closed_client_raises_no_rpc_error(self):
        self.backup(PIECE)
        self.client.close()
        self.assertIs(type(self.error_of(lambda: self.client.cluster.Backup(BackupRequest()))), ClientClosed)


class StreamMethods(StreamCase):
    def test_stream_has_every_method_of_a_grpc_stream(self):
        member = MockMember(self).on("Watch", lambda it: it.send_initial_metadata([("a", "b")]), START, hang)
        channel = self.enterContext(grpc.insecure_channel(member.url.removeprefix("http://")))
        plain = EventServiceStub(channel).Watch(WatchRequest())
        stream = self.connect([member.url]).events.Watch(WatchRequest())
        names = {name for name in set(dir(plain)) - set(dir(Exception)) if not name.startswith("_")}
        self.assertEqual(names - set(dir(stream)), set())
        for kind in grpc.Call, grpc.Future, Stream:
            self.assertIsInstance(stream, kind)

        def observe(call):
            active = [call.next(), call.is_active(), call.running(), call.done(), call.time_remaining()]
            active += [call.initial_metadata(), type(self.error_of(lambda: call.result(0)))]
            ended = [call.cancel(), call.cancel(), call.cancelled(), call.is_active(), call.code(), call.details()]
            return active, ended, type(self.error_of(call.exception))

        self.assertEqual(observe(stream), observe(plain))
        self.assertEqual(list(stream), [])

    def test_end_is_reported_without_a_further_read(self):
        for steps, code in ([], StatusCode.OK), ([NOT_FOUND], StatusCode.NOT_FOUND):
            with self.subTest(code):
                stream, ended = self.backup(PIECE, *steps), threading.Event()
                self.assertTrue(stream.add_callback(ended.set))
                next(stream)
                self.assertTrue(ended.wait(SECONDS))
                self.assertEqual((stream.code(), stream.is_active(), stream.cancel()), (code, False, False))
                self.assertFalse(stream.add_callback(ended.set))
        self.assertIs(self.error_of(lambda: next(stream)), stream.exception())

    def test_reading_ahead_loses_no_response(self):
        responses = [WatchResponse(revision=revision) for revision in range(1, 300)]
        member = MockMember(self).on("Watch", *responses[:100], fail()).on("Watch", *responses[100:], hang)
        stream = self.connect([member.url]).events.Watch(WatchRequest(), timeout=SECONDS)
        self.assertEqual([next(stream) for _ in responses if stream.is_active()], responses)
        self.assertLess(stream.time_remaining(), SECONDS)

    def test_closing_the_client_ends_an_unread_stream(self):
        stream, ended = self.backup(PIECE, hang), threading.Event()
        stream.add_done_callback(lambda call: call is stream and ended.set())
        self.client.close()
        self.assertTrue(ended.wait(SECONDS))
        self.assertIs(stream.code(), StatusCode.CANCELLED)

    def test_dropping_a_stream_cancels_it_after_a_failover_and_while_reading_ahead(self):
        gc.disable()
        self.addCleanup(gc.enable)
        cancelled = threading.Event()
        member = MockMember(self).on("Watch", START, fail())
        member.on("Watch", lambda context: context.add_callback(cancelled.set), START, hang)
        stream = self.connect([member.url]).events.Watch(WatchRequest(), timeout=2 * SECONDS)
        self.assertEqual([next(stream), next(stream), stream.is_active()], [START, START, True])
        del stream
        self.assertTrue(cancelled.wait(SECONDS))
