"""The verifier with generated histories, and `verify_history` against a scripted member."""

import hashlib
import itertools
import json
import pickle
from contextlib import contextmanager
from types import SimpleNamespace

import pytest

from bessemer import CannotVerify, ChainVerifier, Checkpoint, HistoryBroken, HistoryIncomplete, Verified
from bessemer.v1.cluster_pb2 import ClusterStatus
from bessemer.v1.event_pb2 import Event, ListEventsResponse, WatchResponse

from .clients import SECONDS
from .mock_member import fail, hang

pytestmark = pytest.mark.full(shard=4)


def history(**third):
    """Returns five events by revision, with valid hashes. The arguments change the third."""
    events, hash = {}, bytes(32)
    for revision in range(1, 6):
        fields = {"revision": revision, "subject": f"node/{revision % 2}", "sequence": (revision + 1) // 2}
        fields |= {"actor": "anna", "command_id": "c"} | (third if revision == 3 else {})
        record = json.dumps(fields | {"at": 1_000_002, "event": {"type": "node.updated", "data": "old"}}).encode()
        hash = hashlib.sha256(hash + record).digest()
        at = {"seconds": 1, "nanos": 2000}
        events[revision] = Event(**fields, at=at, type="node.updated", record=record, hash=hash)
    return events


def changed(event, **fields):
    return Event(**{field.name: value for field, value in event.ListFields()} | fields)


def message(event, **fields):
    event = changed(event, **fields)
    headers = {"Revision": event.revision, "Sequence": event.sequence, "Hash": event.hash.hex()}
    headers = {f"Bessemer-{name}": str(value) for name, value in headers.items()}
    subject = f"bessemer.events.{event.subject.replace('/', '.')}"
    return SimpleNamespace(subject=subject, data=event.record, headers=headers)


EVENTS, FORK = history(), history(actor="bert")
ALTERED = changed(EVENTS[3], record=EVENTS[3].record.replace(b"old", b"new"))


def at(revision, events=EVENTS):
    return Checkpoint(events[revision].hash, revision)


def fed(*revisions, **options):
    verifier = ChainVerifier(**options)
    for revision in revisions:
        verifier.add_message(message(EVENTS[revision]))
    return verifier


@contextmanager
def reports(kind, reason, revision):
    with pytest.raises(kind) as raised:
        yield
    error = pickle.loads(pickle.dumps(raised.value))
    assert (error.reason, error.revision) == (reason, revision), error


def test_checkpoint_parses_only_its_own_form():
    for checkpoint in at(3), Checkpoint():
        assert Checkpoint.parse(f"{checkpoint}\n".upper()) == checkpoint
    for text in "", "17", "abcd@17", *(f"{'ab' * 32}@{revision}" for revision in ("", "0", "-1", "1x")):
        with pytest.raises(ValueError):
            Checkpoint.parse(text)


def test_add_message_returns_each_event_once_in_order():
    for order in itertools.permutations(EVENTS.values()):
        verifier = ChainVerifier()
        events = [it for event in order[:3] + order * 2 for it in verifier.add_message(message(event))]
        assert events == list(EVENTS.values())
        assert verifier.finish() == Verified(Checkpoint(), at(5))


def test_add_message_detects_a_change_of_any_byte():
    for index in range(len(EVENTS[3].record)):
        record = bytearray(EVENTS[3].record)
        record[index] ^= 1
        with pytest.raises(HistoryBroken):
            fed(1, 2).add_message(message(EVENTS[3], record=bytes(record)))


@pytest.mark.parametrize(
    ("verifier", "bad", "reason", "revision"),
    [
        (fed(1, 2), message(ALTERED), "HASH_MISMATCH", 3),
        (fed(1, 2, 3, 4), message(ALTERED), "HASH_MISMATCH", 3),
        (fed(1, 2, 4), message(FORK[3]), "HASH_MISMATCH", 4),
        (fed(after=at(3)), message(FORK[4]), "HASH_MISMATCH", 4),
        (fed(after=at(3)), message(FORK[3]), "CONFLICT", 3),
        (fed(1, 2, 3, 4), message(FORK[3]), "CONFLICT", 3),
        (fed(1, 2, 3), message(FORK[3], record=b""), "CONFLICT", 3),
        (fed(3), message(FORK[3]), "CONFLICT", 3),
        (fed(3), message(ALTERED), "CONFLICT", 3),
        (fed(1, 2), message(history(sequence=3)[3]), "SEQUENCE_MISMATCH", 3),
        (fed(1, 2), message(history(subject="cluster")[3]), "SEQUENCE_MISMATCH", 3),
        (fed(after=at(2)), message(EVENTS[3], revision=1), "FIELD_MISMATCH", 1),
        (fed(), message(EVENTS[3], sequence=9), "FIELD_MISMATCH", 3),
        (fed(), message(EVENTS[3], subject="cluster"), "FIELD_MISMATCH", 3),
        (fed(), message(EVENTS[1], hash=b"short"), "MALFORMED", 1),
        (fed(), SimpleNamespace(subject="bessemer.events.cluster", data=b"{}", headers=None), "MALFORMED", 1),
        (fed(), message(history(actor=None)[3]), "MALFORMED", 3),
        *((fed(), message(EVENTS[3], record=it), "MALFORMED", 3) for it in (b"\xff", b"[]", b"{}", b"[" * 9999)),
    ],
)
def test_add_message_reports_the_flaw_and_stays_broken(verifier, bad, reason, revision):
    with reports(HistoryBroken, reason, revision):
        verifier.add_message(bad)
    with reports(HistoryBroken, reason, revision):
        verifier.finish()


def test_add_message_rejects_a_summary_as_a_usage_error():
    summary = SimpleNamespace(subject="bessemer.summaries.cluster", data=b"{}", headers=None)
    with pytest.raises(ValueError):
        fed().add_message(summary)


def test_add_message_bounds_and_reuses_the_buffer():
    verifier = fed(2, 2, 1, 4, buffer_bytes=len(EVENTS[1].record))
    with reports(HistoryIncomplete, "BUFFER_FULL", 3):
        verifier.add_message(message(EVENTS[5]))
    assert verifier.add_message(message(EVENTS[3])) == [EVENTS[3], EVENTS[4]]
    with reports(HistoryIncomplete, "GAP", 5):
        verifier.finish()


def test_add_message_needs_the_record_of_an_empty_message():
    verifier, empty = fed(1, 2), message(EVENTS[3], record=b"")
    for fetched in None, EVENTS[4]:
        with reports(HistoryIncomplete, "NO_PAYLOAD", 3):
            verifier.add_message(empty, fetched)
    with reports(CannotVerify, "MASKED", 3):
        verifier.add_message(empty, changed(ALTERED, masked=True))
    with pytest.raises(HistoryIncomplete):
        verifier.finish()
    assert verifier.add_message(empty, EVENTS[3]) == [EVENTS[3]]
    assert verifier.add_message(empty) == []
    with reports(HistoryBroken, "HASH_MISMATCH", 3):
        fed(1, 2).add_message(empty, FORK[3])


def test_add_event_compares_every_field_with_the_record():
    texts = dict.fromkeys(["subject", "actor", "command_id", "type"], "other")
    for field, value in (texts | {"revision": 2, "sequence": 2, "at": None}).items():
        with pytest.raises(HistoryBroken, match=f": {field} is"):
            fed().add_event(changed(EVENTS[1], **{field: value}))


def test_add_event_reports_filtered_and_masked_events_as_unverified():
    cases = (EVENTS[4], HistoryIncomplete, "GAP"), (changed(ALTERED, masked=True), CannotVerify, "MASKED")
    for event, kind, reason in cases:
        verifier = fed(1, 2)
        with reports(kind, reason, 3):
            verifier.add_event(event)
        with pytest.raises(HistoryIncomplete):
            verifier.finish()


def test_finish_returns_only_the_verified_range():
    assert fed(1, 5, 4, after=at(3)).finish() == Verified(at(3), at(5))
    assert fed(1, 2, 3, 5).finish(at(2)) == Verified(Checkpoint(), at(2))
    assert fed(3, after=at(3)).finish().count == 0


def test_finish_reports_missing_events():
    cases = [(fed(), None, 1), (fed(2, 3), None, 1), (fed(1, 3), None, 2), (fed(1, 2), at(3), 3)]
    for verifier, tip, revision in *cases, (fed(1, 2, after=at(3)), None, 4):
        with reports(HistoryIncomplete, "GAP", revision):
            verifier.finish(tip)


@pytest.fixture
def verify(connect, new_member):
    def verify(*steps, after=None, dropped=0, tip=EVENTS[5]):
        member = new_member().on("GetStatus", ClusterStatus(revision=1))
        page = ListEventsResponse(events=[tip], dropped_revision=dropped)
        page.dropped_hash = EVENTS[dropped].hash if dropped else bytes(32)
        member.on("ListEvents", page).on("Watch", WatchResponse(revision=tip.revision), hang)
        steps = [EVENTS[it] if isinstance(it, int) else it for it in steps]
        steps = [WatchResponse(events=[it], revision=it.revision) if isinstance(it, Event) else it for it in steps]
        return connect([member.on("Watch", *steps, hang).url]).verify_history(after, timeout=SECONDS)

    return verify


def test_verify_starts_after_the_dropped_events(verify):
    assert verify(3, 4, 5, dropped=2) == Verified(at(2), at(5))


def test_verify_is_incomplete_if_required_events_were_dropped(verify):
    with reports(HistoryIncomplete, "EVENTS_DROPPED", 1):
        verify(3, 4, 5, after=Checkpoint(), dropped=2)
    with reports(HistoryIncomplete, "EVENTS_DROPPED", 2):
        verify(fail("OUT_OF_RANGE", "EVENTS_DROPPED"), after=at(1), dropped=2)


def test_verify_detects_an_altered_or_omitted_event(verify):
    for step, reason in (ALTERED, "HASH_MISMATCH"), (4, "OMITTED"), (WatchResponse(revision=5), "OMITTED"):
        with reports(HistoryBroken, reason, 3):
            verify(1, 2, step)


def test_verify_detects_a_restored_history_of_any_length(verify):
    for length, reason, revision in (3, "TRUNCATED", 4), (4, "CONFLICT", 4), (5, "HASH_MISMATCH", 5):
        with reports(HistoryBroken, reason, revision):
            verify(FORK[5], after=at(4), tip=FORK[length])


def test_verify_accepts_a_checkpoint_at_the_tip(verify):
    assert verify(after=at(5)) == Verified(at(5), at(5))
