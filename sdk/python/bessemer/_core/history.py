"""Verifies a cluster's history, up to its current revision."""

from grpc import StatusCode

from ..chain import ChainVerifier, Checkpoint, Verified
from ..errors import CannotVerify, HistoryBroken, HistoryIncomplete, Refused
from ..v1.async_stubs import AsyncClusterServiceStub, AsyncEventServiceStub
from ..v1.cluster_pb2 import GetStatusRequest
from ..v1.event_pb2 import ListEventsRequest, WatchRequest
from .caller import Caller


async def read_tip(caller: Caller) -> Checkpoint:
    events = AsyncEventServiceStub(caller)
    try:
        # A project's events are filtered silently, which would look like gaps. This call is denied.
        await AsyncClusterServiceStub(caller).GetStatus(GetStatusRequest())
        # The status may come from a member that lags, but the start of a watch is linearizable.
        async with await events.Watch(WatchRequest()) as stream:
            revision = (await anext(stream)).revision
    except Refused as refusal:
        if refusal.code is not StatusCode.PERMISSION_DENIED:
            raise
        problem = "the caller may not read all events; use the role `auditor` or `admin`, without a project"
        raise CannotVerify("PERMISSION_DENIED", 1, problem) from refusal
    if not revision:
        return Checkpoint()
    page = await events.ListEvents(ListEventsRequest(after_revision=revision - 1, page_size=1))
    if not page.events or page.events[0].revision != revision:
        raise _omitted(revision)
    return _checkpoint(page.events[0].hash, revision)


async def verify(caller: Caller, after: Checkpoint | None) -> Verified:
    events, tip = AsyncEventServiceStub(caller), await read_tip(caller)
    if after is None:
        after = await _last_dropped(events)
    verifier = ChainVerifier(after)
    try:
        if after.revision < tip.revision:
            await _replay(events, verifier, tip.revision)
    except Refused as refusal:
        if refusal.reason != "EVENTS_DROPPED":
            raise
        raise _dropped(verifier.checkpoint.revision + 1) from refusal
    except HistoryIncomplete as gap:
        # A watch from revision 0 skips dropped events without an error.
        is_dropped = gap.revision <= (await _last_dropped(events)).revision
        raise (_dropped if is_dropped else _omitted)(gap.revision) from None
    return verifier.finish(tip)


async def _replay(events: AsyncEventServiceStub, verifier: ChainVerifier, until: int) -> None:
    async with await events.Watch(WatchRequest(after_revision=verifier.checkpoint.revision)) as stream:
        async for response in stream:
            for event in response.events:
                verifier.add_event(event)
                if event.revision == until:
                    return
            if response.revision >= until:
                raise _omitted(verifier.checkpoint.revision + 1)


async def _last_dropped(events: AsyncEventServiceStub) -> Checkpoint:
    page = await events.ListEvents(ListEventsRequest(page_size=1))
    return _checkpoint(page.dropped_hash, page.dropped_revision) if page.dropped_revision else Checkpoint()


def _checkpoint(hash: bytes, revision: int) -> Checkpoint:
    try:
        return Checkpoint(hash, revision)
    except ValueError as error:
        raise HistoryBroken("MALFORMED", revision, str(error)) from None


def _dropped(revision: int) -> HistoryIncomplete:
    return HistoryIncomplete("EVENTS_DROPPED", revision, "the API service no longer retains the event")


def _omitted(revision: int) -> HistoryBroken:
    return HistoryBroken("OMITTED", revision, "the API service has reached this revision, but did not send its event")
