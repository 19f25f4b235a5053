"""Creates markers, and finds them in plain, percent-encoded, base64 and gzipped form."""

import base64
import itertools
import re
import zlib
from collections.abc import Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from urllib.parse import unquote_to_bytes

from .policy import Kind, Role

PREFIX = b"qzmark"
MARKER = re.compile(PREFIX + rb"\d{3}")
NUMBERS = itertools.count()
BASE64_RUN = re.compile(rb"[A-Za-z0-9+/_-]*")
GZIP_IN_BASE64 = re.compile(rb"H4sI[A-Za-z0-9+/]+")
# The base64 of the prefix at each alignment, without the characters that depend on its neighbours.
PREFIX_IN_BASE64 = [
    (offset, base64.b64encode(bytes(shift) + PREFIX)[offset:8]) for shift, offset in ((0, 0), (1, 2), (2, 3))
]


@dataclass(frozen=True)
class Marker:
    text: str
    place: str
    kind: Kind
    #: The roles that must see it in the API, which proves that the search works.
    seen_by: frozenset[Role]


class Markers(dict[str, Marker]):
    """All markers, by their text."""

    def new(self, place: str, kind: Kind, seen_by: Iterable[Role] = ()) -> str:
        text = f"{PREFIX.decode()}{next(NUMBERS):03}"
        self[text] = Marker(text, place, kind, frozenset(seen_by))
        return text


def find(data: bytes) -> dict[str, str]:
    """Returns the text of each marker in `data`, with an excerpt that shows its context."""
    found: dict[str, str] = {}
    for form in _forms(data):
        for match in MARKER.finditer(form):
            if (text := match[0].decode()) not in found:
                found[text] = repr(form[max(match.start() - 90, 0) : match.end() + 20])[2:-1]
    return found


def _forms(data: bytes) -> Iterator[bytes]:
    """Yields `data`, and each decoding of a part of it that may contain a marker."""
    yield data
    if b"%" in data and (unquoted := unquote_to_bytes(data)) != data:
        data = unquoted
        yield data
    for offset, needle in PREFIX_IN_BASE64:
        for match in re.finditer(needle, data):
            yield _base64_at(data, max(match.start() - offset, 0))
    for match in GZIP_IN_BASE64.finditer(data):
        with suppress(zlib.error):
            yield from _forms(zlib.decompressobj(31).decompress(_base64_at(data, match.start())))


def _base64_at(data: bytes, start: int) -> bytes:
    run = BASE64_RUN.match(data, start)
    text = run[0] if run else b""
    return base64.urlsafe_b64decode(text[: -1 if len(text) % 4 == 1 else None] + b"==")
