"""The pieces of an upload, and its recovery from failures."""

import pytest

from bessemer.v1 import image_pb2 as pb

from .mock_member import fail

pytestmark = pytest.mark.full(shard=4)

BLOCK = 64 << 10
CONTENT = b"a" * BLOCK + bytes(3 * BLOCK) + b"end"


@pytest.fixture
def path(tmp_path):
    (tmp_path / "disk.raw").write_bytes(CONTENT)
    return tmp_path / "disk.raw"


@pytest.fixture
def client(connect, member):
    member.on("FindLocalImage", pb.FindLocalImageResponse()).on("ListImages", pb.ListImagesResponse())
    return connect([member.on("PrepareImage", pb.PrepareImageResponse()).url], limit_seconds=0)


@pytest.fixture
def pieces(member, client, path):
    def pieces(*responses, offset=0):
        member.on("BeginUpload", pb.BeginUploadResponse(offset_bytes=offset))
        for response in *responses, pb.UploadImageResponse():
            member.on("UploadPiece", response)
        client.upload_if_needed(path)
        return [(it.piece.offset_bytes, len(it.piece.data), it.zero_bytes) for it in member.requests["UploadPiece"]]

    return pieces


def test_upload_resumes_and_skips_zeros(member, pieces):
    assert pieces(offset=10) == [(10, BLOCK - 10, 3 * BLOCK), (4 * BLOCK, 3, 0)]
    assert member.requests["BeginUpload"][0].data_bytes == BLOCK + 3


def test_upload_shrinks_pieces_after_a_failure(pieces):
    assert pieces(fail())[1] == (0, 8 << 10, 0)


def test_upload_restarts_after_a_cache_lost_it(member, pieces):
    pieces(fail("INVALID_ARGUMENT", "INVALID_FIELD"))
    assert len(member.requests["BeginUpload"]) == 2


def test_upload_rejects_an_empty_file(client, path):
    path.write_bytes(b"")
    with pytest.raises(ValueError, match="is empty"):
        client.upload_if_needed(path)
