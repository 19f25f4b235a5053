"""Reads a local image for an upload: its digest, its runs of zeros, and its pieces."""

import hashlib
import uuid
from pathlib import Path

# The unit in which zeros are skipped.
BLOCK_BYTES = 64 << 10
_ZEROS = bytes(BLOCK_BYTES)
_BLOCKS_PER_SCAN = 1024


class Content:
    def __init__(self, path: Path) -> None:
        self.size_bytes = 0
        self.data_bytes = 0
        self._path = path
        self._hash = hashlib.sha256()
        self._is_zero = bytearray()

    def scan(self) -> bool:
        """Reads the next 64 MiB, so a caller can cancel in between. Returns `False` at the end."""
        with self._path.open("rb") as file:
            file.seek(self.size_bytes)
            for _ in range(_BLOCKS_PER_SCAN):
                block = file.read(BLOCK_BYTES)
                is_zero = block == _ZEROS
                self._hash.update(block)
                self._is_zero.append(is_zero)
                self.size_bytes += len(block)
                self.data_bytes += 0 if is_zero else len(block)
                if len(block) < BLOCK_BYTES:
                    return False
        return True

    @property
    def sha256(self) -> str:
        return self._hash.hexdigest()

    @property
    def upload_id(self) -> str:
        """The same id as the Rust client's. `uuid.uuid5` takes bytes only from Python 3.12."""
        digest = hashlib.sha1(uuid.NAMESPACE_OID.bytes + self._hash.digest(), usedforsecurity=False).digest()
        return str(uuid.UUID(bytes=digest[:16], version=5))

    def read_piece(self, offset: int, limit: int) -> tuple[bytes, int]:
        """Returns up to `limit` bytes at `offset`, and the number of zeros to skip after them."""
        data_end = self._run_end(offset, min(self.size_bytes, offset + limit), of_zeros=False)
        zeros_end = self._run_end(data_end, self.size_bytes, of_zeros=True)
        with self._path.open("rb") as file:
            file.seek(offset)
            data = file.read(data_end - offset)
        if len(data) < data_end - offset:
            raise OSError(f"{self._path} was truncated during the upload")
        return data, zeros_end - data_end

    def _run_end(self, position: int, limit: int, *, of_zeros: bool) -> int:
        while position < limit and self._is_zero[position // BLOCK_BYTES] == of_zeros:
            position += BLOCK_BYTES - position % BLOCK_BYTES
        return min(position, limit)
