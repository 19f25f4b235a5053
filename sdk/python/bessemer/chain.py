"""Verifies the hash chain of events from NATS or `Watch`. It does no I/O."""

import hashlib
import json
import re
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Protocol

from typing_extensions import Self

from .errors import CannotVerify, HistoryBroken, HistoryIncomplete
from .v1.event_pb2 import Event

_HASH_BYTES = 32
_COPIED_FIELDS = ("revision", "subject", "sequence", "actor", "command_id")
_SUBJECT_PREFIX = "bessemer.events."


@dataclass(frozen=True)
class Checkpoint:
    """An event's hash and revision, written as `HASH@REVISION`. The default precedes event 1."""

    hash: bytes = bytes(_HASH_BYTES)
    revision: int = 0

    def __post_init__(self) -> None:
        if len(self.hash) != _HASH_BYTES or self.revision < 0 or (self.revision == 0 and any(self.hash)):
            raise ValueError(f"`{self}` is not a valid checkpoint")

    @classmethod
    def parse(cls, text: str) -> Self:
        if not (match := re.fullmatch(r"([0-9a-fA-F]{64})@([0-9]+)", text.strip())):
            raise ValueError(f"{text!r} is not of the form HASH@REVISION")
        return cls(bytes.fromhex(match[1]), int(match[2]))

    def __str__(self) -> str:
        return f"{self.hash.hex()}@{self.revision}"


@dataclass(frozen=True)
class Verified:
    """The events that follow `after`, up to and including `tip`, are complete and unaltered."""

    after: Checkpoint
    tip: Checkpoint

    @property
    def count(self) -> int:
        return self.tip.revision - self.after.revision


class NatsMessage(Protocol):
    """The attributes of nats-py's `Msg` that the verifier reads."""

    @property
    def subject(self) -> str: ...

    @property
    def data(self) -> bytes: ...

    @property
    def headers(self) -> Mapping[str, str] | None: ...


class ChainVerifier:
    """Verifies the events that follow a trusted checkpoint, by default all. Not thread-safe.

    It keeps the hash of every verified event, to check redeliveries, and up to `buffer_bytes` of
    records that arrived before their predecessors. After `HistoryBroken`, every call raises that
    error again. After any other error, the caller can supply what is missing and continue.
    """

    def __init__(self, after: Checkpoint | None = None, *, buffer_bytes: int = 256 << 20) -> None:
        self._after = after or Checkpoint()
        self._revision = self._after.revision
        # The hashes of the revisions from `_after` to `_revision`.
        self._hashes = bytearray(self._after.hash)
        self._sequences: dict[str, int] = {}
        self._buffer: dict[int, Event] = {}
        self._free_bytes = buffer_bytes
        # Includes events that could not be verified, so that `finish` does not overlook them.
        self._newest_seen = 0
        self._broken: HistoryBroken | None = None

    @property
    def checkpoint(self) -> Checkpoint:
        """The newest verified event, or else `after`."""
        return Checkpoint(self._hash_at(self._revision), self._revision)

    def add_event(self, event: Event) -> None:
        """Verifies the next event of an unfiltered `Watch` or `ListEvents`."""
        with self._unless_broken():
            self._newest_seen = max(self._newest_seen, event.revision)
            _check_unmasked(event)
            recorded = _parse(event.revision, event.record, event.hash)
            for field in (*_COPIED_FIELDS, "at", "type"):
                _check_field(event.revision, field, getattr(event, field), getattr(recorded, field))
            if event.revision > self._revision + 1:
                raise self._missing(f"the next is {event.revision}; a filter, a project or retention can cause this")
            self._add(recorded)

    def add_message(self, message: NatsMessage, fetched: Event | None = None) -> list[Event]:
        """Takes a message of `bessemer.events.>`, in any order. Returns the newly verified events.

        For a message without a payload, pass its event from `ListEvents` as `fetched`.
        """
        with self._unless_broken():
            if not message.subject.startswith(_SUBJECT_PREFIX):
                raise ValueError(f"`{message.subject}` is not an event subject; subscribe to `{_SUBJECT_PREFIX}>`")
            headers = message.headers or {}
            try:
                stated = Checkpoint.parse(f"{headers['Bessemer-Hash']}@{headers['Bessemer-Revision']}")
                sequence = int(headers["Bessemer-Sequence"])
            except (KeyError, ValueError) as error:
                problem = f"a message on `{message.subject}` has a missing or invalid header: {error}"
                raise HistoryBroken("MALFORMED", self._revision + 1, problem) from None
            revision, record = stated.revision, message.data
            self._newest_seen = max(self._newest_seen, revision)
            if not record:
                if revision <= self._revision:
                    self._compare(stated.hash, revision)
                    return []
                if fetched is None or fetched.revision != revision:
                    raise HistoryIncomplete("NO_PAYLOAD", revision, "the message has no payload; fetch its event")
                _check_unmasked(fetched)
                record = fetched.record
            event = _parse(revision, record, stated.hash)
            _check_field(revision, "revision", revision, event.revision)
            _check_field(revision, "sequence", sequence, event.sequence)
            _check_field(revision, "subject", message.subject, _SUBJECT_PREFIX + event.subject.replace("/", "."))
            return self._add(event)

    def finish(self, tip: Checkpoint | None = None) -> Verified:
        """Requires that the chain has reached `tip`, and returns the verified range up to it.

        Without `tip`, it requires that every added event is verified. It then cannot detect that
        the newest events are missing. More events may be added afterwards.
        """
        with self._unless_broken():
            newest = tip.revision if tip else self._newest_seen
            if newest > self._revision:
                raise self._missing(f"the history continues to revision {newest}")
            if tip is None:
                if newest < max(self._revision, 1):
                    raise self._missing("no event at or after the checkpoint was received")
            elif newest < self._after.revision:
                problem = f"the history ends before revision {self._after.revision}: it was restored or truncated"
                raise HistoryBroken("TRUNCATED", newest + 1, problem)
            else:
                self._compare(tip.hash, tip.revision)
            return Verified(self._after, tip or self.checkpoint)

    def _add(self, event: Event) -> list[Event]:
        revision, verified = event.revision, []
        if revision <= self._revision:
            self._compare(event.hash, revision)
            if revision > self._after.revision:
                self._check_hash(event)
        elif revision in self._buffer:
            if event != self._buffer[revision]:
                raise HistoryBroken("CONFLICT", revision, "two different events have this revision")
        elif revision > self._revision + 1 and len(event.record) > self._free_bytes:
            raise self._missing("later events exceed `buffer_bytes`", "BUFFER_FULL")
        else:
            self._buffer[revision] = event
            self._free_bytes -= len(event.record)
            while ready := self._buffer.pop(self._revision + 1, None):
                self._free_bytes += len(ready.record)
                self._append(ready)
                verified.append(ready)
        return verified

    def _append(self, event: Event) -> None:
        self._check_hash(event)
        # A subject may have had events before the checkpoint.
        expected = self._sequences.get(event.subject, event.sequence - 1 if self._after.revision else 0) + 1
        if event.sequence != expected:
            problem = f"{event.subject} has sequence {event.sequence}, expected {expected}"
            raise HistoryBroken("SEQUENCE_MISMATCH", event.revision, problem)
        self._sequences[event.subject] = event.sequence
        self._hashes += event.hash
        self._revision = event.revision

    def _check_hash(self, event: Event) -> None:
        computed = hashlib.sha256(self._hash_at(event.revision - 1) + event.record).digest()
        if event.hash != computed:
            problem = f"the hash is {event.hash.hex()}, but the record and the previous hash give {computed.hex()}"
            raise HistoryBroken("HASH_MISMATCH", event.revision, problem)

    def _compare(self, hash: bytes, revision: int) -> None:
        if revision >= self._after.revision and hash != (known := self._hash_at(revision)):
            problem = f"it has the hashes {known.hex()} and {hash.hex()}: the history was restored or rewritten"
            raise HistoryBroken("CONFLICT", revision, problem)

    def _hash_at(self, revision: int) -> bytes:
        offset = (revision - self._after.revision) * _HASH_BYTES
        return bytes(self._hashes[offset : offset + _HASH_BYTES])

    def _missing(self, detail: str, reason: str = "GAP") -> HistoryIncomplete:
        return HistoryIncomplete(reason, self._revision + 1, f"the event is missing, and {detail}")

    @contextmanager
    def _unless_broken(self) -> Iterator[None]:
        if self._broken:
            raise self._broken.with_traceback(None)
        try:
            yield
        except HistoryBroken as error:
            self._broken = error
            raise


def _parse(revision: int, record: bytes, hash: bytes) -> Event:
    """Builds an event from its record, which is the only part that the hash covers."""
    try:
        document = json.loads(record.decode())
        fields = {name: document[name] for name in _COPIED_FIELDS} | {"type": document["event"]["type"]}
        event = Event(record=bytes(record), hash=hash, **fields)
        event.at.FromMicroseconds(document["at"])
        if None in fields.values() or not (event.revision and event.sequence):
            raise ValueError("a required field is null or zero")
    except (KeyError, TypeError, ValueError, RecursionError) as error:
        # The `repr` of a decoding error would include the record, and so its secrets.
        raise HistoryBroken("MALFORMED", revision, f"invalid record: {type(error).__name__}: {error}") from None
    return event


def _check_unmasked(event: Event) -> None:
    if event.masked:
        raise CannotVerify("MASKED", event.revision, "the record is masked; use the role `auditor` or `admin`")


def _check_field(revision: int, field: str, stated: object, recorded: object) -> None:
    if stated != recorded:
        raise HistoryBroken("FIELD_MISMATCH", revision, f"{field} is {stated!r}, but the record has {recorded!r}")
