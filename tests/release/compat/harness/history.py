"""Reads the events and the state in a member's files, without any program of a release."""

import json
import struct
import zlib
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from .releases import decompress

MAGIC = b"BSMREVT1"
# The length of the body, the first revision, the number of events, and the CRC-32 of all four parts.
BLOCK_HEADER = struct.Struct(">IQII")
# A body has a format byte and a length before its zstd frame, which starts with two hashes.
FRAME_OFFSET, HASHES_BYTES = 5, 64


def blocks(content: bytes) -> Iterator[tuple[int, int]]:
    """Yields the start and the end of each block of an event file."""
    start = len(MAGIC)
    while start + BLOCK_HEADER.size <= len(content):
        length, _, count, _ = BLOCK_HEADER.unpack_from(content, start)
        if not count:
            return
        end = start + BLOCK_HEADER.size + length
        yield start, end
        start = end


def stored_events(data_dir: Path) -> list[Any]:
    """Returns the records in a member's event files, up to the first torn block."""
    counts, frames = [], []
    for file in sorted(data_dir.glob("events/*")):
        content, offset = file.read_bytes(), len(MAGIC)
        while offset + BLOCK_HEADER.size <= len(content):
            length, _, count, crc = BLOCK_HEADER.unpack_from(content, offset)
            start = offset + BLOCK_HEADER.size
            body = content[start : start + length]
            if not count or zlib.crc32(content[offset : start - 4] + body) != crc:
                break
            counts.append(count)
            frames.append(body[FRAME_OFFSET:])
            offset = start + length
    plain, offset, records = decompress(b"".join(frames)) if frames else b"", 0, []
    for count in counts:
        offset += HASHES_BYTES
        for _ in range(count):
            end = offset + 4 + int.from_bytes(plain[offset : offset + 4])
            records.append(json.loads(plain[offset + 4 : end]))
            offset = end
    return records


@dataclass(frozen=True)
class Backup:
    header: Any
    # By revision: each event's hash, and its record as it is stored.
    events: dict[int, tuple[str, bytes]]
    state: bytes

    @staticmethod
    def read(file: Path) -> "Backup":
        first, _, rest = file.read_bytes().partition(b"\n")
        if json.loads(first)["version"] == 2:
            first, _, rest = decompress(rest).partition(b"\n")
        *lines, state, _ = rest.splitlines()
        events = {json.loads(line[65:])["revision"]: (line[:64].decode(), line[65:]) for line in lines}
        return Backup(json.loads(first), events, state)

    def tip(self, revision: int) -> str:
        return f"{self.events[revision][0]}@{revision}"


def revision_of(tip: str) -> int:
    return int(tip.partition("@")[2])
