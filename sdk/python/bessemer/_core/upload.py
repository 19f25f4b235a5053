"""Uploads a local image that the image caches cannot read."""

import time
from collections.abc import Callable
from copy import deepcopy
from functools import partial
from os import PathLike
from pathlib import Path
from typing import TypeAlias

from ..errors import Refused, TimedOut, Unreachable
from ..v1.async_stubs import AsyncImageServiceStub, AsyncImageUploadServiceStub
from ..v1.image_pb2 import (
    BeginUploadRequest,
    FindLocalImageRequest,
    ListImagesRequest,
    PrepareImageRequest,
    UploadImageRequest,
    UploadPieceRequest,
)
from ..v1.node_pb2 import ImageSpec
from .caller import Caller
from .content import BLOCK_BYTES, Content

ProgressHandler: TypeAlias = Callable[[int, int], object]

UPLOADS = "file:///bessemer-uploads"
PIECE_BYTES_MIN = 8 << 10
PIECE_BYTES_MAX = 2 << 20
# Less than the timeout of a keepalive ping, which queues behind the piece.
PIECE_SECONDS = 1.0


async def upload_if_needed(
    caller: Caller, path: str | PathLike[str], image: ImageSpec | None, on_progress: ProgressHandler | None
) -> ImageSpec:
    file = Path(path).absolute()
    if ".." in file.parts:
        file = file.parent.resolve() / file.name
    image = deepcopy(image) or ImageSpec()
    image.source = file.as_uri()
    if not await _needs_upload(caller, file):
        return image
    content = Content(file)
    while await caller.members.transport.offload(content.scan):
        if not caller.remaining_seconds():
            raise TimedOut(f"the timeout expired while reading {file}")
    if not content.size_bytes:
        raise ValueError(f"{file} is empty")
    if not image.checksum and not image.os_hash_value:
        image.checksum = content.sha256
    if earlier := await _find_upload(caller, image, content):
        image.source, image.disk_format = earlier.source, earlier.disk_format
        return image
    try:
        return await _prepare(caller, image, await _send(caller, content, on_progress))
    except Refused as refusal:
        # A cache was lost, or another caller's upload of the same content was rejected.
        if refusal.reason not in ("INVALID_FIELD", "IMAGE_SOURCE_REFUSED"):
            raise
    return await _prepare(caller, image, await _send(caller, content, on_progress))


async def _needs_upload(caller: Caller, file: Path) -> bool:
    stat = await caller.members.transport.offload(file.stat)
    request = FindLocalImageRequest(path=str(file), size_bytes=stat.st_size)
    request.modified_at.FromNanoseconds(stat.st_mtime_ns)
    return not (await AsyncImageUploadServiceStub(caller).FindLocalImage(request)).is_readable


async def _find_upload(caller: Caller, image: ImageSpec, content: Content) -> ImageSpec | None:
    """Finds an earlier upload of the same content, with the image's checksum and format."""
    checksum = image.checksum or image.os_hash_value
    # Older uploads have random ids, so only a SHA-256 identifies their content.
    prefix = f"{UPLOADS}/{'' if checksum == content.sha256 else content.upload_id}"
    for prepared in (await AsyncImageServiceStub(caller).ListImages(ListImagesRequest())).images:
        spec = prepared.spec
        has_content = spec.source.startswith(prefix) and checksum in (spec.checksum, spec.os_hash_value)
        if has_content and image.disk_format in ("", spec.disk_format):
            return spec
    return None


async def _send(caller: Caller, content: Content, on_progress: ProgressHandler | None) -> str:
    """Sends the part of the file that the caches lack, and returns the upload's id."""
    uploads, size = AsyncImageUploadServiceStub(caller), content.size_bytes
    begin = BeginUploadRequest(upload_id=content.upload_id, size_bytes=size, data_bytes=content.data_bytes)
    upload_id, offset = begin.upload_id, (await uploads.BeginUpload(begin)).offset_bytes
    piece_bytes = BLOCK_BYTES
    while offset < size:
        data, zeros = await caller.members.transport.offload(partial(content.read_piece, offset, piece_bytes))
        piece = UploadImageRequest(upload_id=upload_id, offset_bytes=offset, data=data)
        started = time.monotonic()
        try:
            await uploads.UploadPiece(UploadPieceRequest(piece=piece, zero_bytes=zeros, size_bytes=size))
        except Unreachable:
            if piece_bytes == PIECE_BYTES_MIN or not caller.remaining_seconds():
                raise
            # The link may have become slower.
            piece_bytes = PIECE_BYTES_MIN
            continue
        offset += len(data) + zeros
        piece_bytes = _next_piece_bytes(piece_bytes, len(data), time.monotonic() - started)
        if on_progress:
            on_progress(offset, size)
    return upload_id


def _next_piece_bytes(current: int, sent_bytes: int, seconds: float) -> int:
    if seconds > PIECE_SECONDS:
        return max(current // 2, PIECE_BYTES_MIN)
    if seconds < PIECE_SECONDS / 2 and sent_bytes == current:
        return min(current * 2, PIECE_BYTES_MAX)
    return current


async def _prepare(caller: Caller, image: ImageSpec, upload_id: str) -> ImageSpec:
    """A prepared image outlasts the upload, and a cache that missed the upload can copy it."""
    # The source keeps the file's name, by which checksum files list it.
    image.source = f"{UPLOADS}/{upload_id}/{image.source.rpartition('/')[2]}"
    async with await AsyncImageServiceStub(caller).PrepareImage(PrepareImageRequest(image=image)) as updates:
        async for _ in updates:
            pass
    return image
