"""The pieces of an upload, and its recovery from failures."""

import tempfile
from pathlib import Path

from bessemer.v1 import image_pb2 as pb

from .clients import ClientCase
from .mock_member import MockMember, fail

BLOCK = 64 << 10
CONTENT = b"a" * BLOCK + bytes(3 * BLOCK) + b"end"


class Upload(ClientCase):
    def setUp(self):
        self.path = Path(self.enterContext(tempfile.TemporaryDirectory()), "disk.raw")
        self.path.write_bytes(CONTENT)
        self.member = MockMember(self).on("FindLocalImage", pb.FindLocalImageResponse())
        self.member.on("ListImages", pb.ListImagesResponse()).on("PrepareImage", pb.PrepareImageResponse())
        self.client = self.connect([self.member.url], limit_seconds=0)

    def pieces(self, *responses, offset=0):
        self.member.on("BeginUpload", pb.BeginUploadResponse(offset_bytes=offset))
        for response in *responses, pb.UploadImageResponse():
            self.member.on("UploadPiece", response)
        self.client.upload_if_needed(self.path)
        return [
            (it.piece.offset_bytes, len(it.piece.data), it.zero_bytes) for it in self.member.requests["UploadPiece"]
        ]

    def test_upload_resumes_and_skips_zeros(self):
        self.assertEqual(self.pieces(offset=10), [(10, BLOCK - 10, 3 * BLOCK), (4 * BLOCK, 3, 0)])
        self.assertEqual(self.member.requests["BeginUpload"][0].data_bytes, BLOCK + 3)

    def test_upload_shrinks_pieces_after_a_failure(self):
        self.assertEqual(self.pieces(fail())[1], (0, 8 << 10, 0))

    def test_upload_restarts_after_a_cache_lost_it(self):
        self.pieces(fail("INVALID_ARGUMENT", "INVALID_FIELD"))
        self.assertEqual(len(self.member.requests["BeginUpload"]), 2)

    def test_upload_rejects_an_empty_file(self):
        self.path.write_bytes(b"")
        self.assertRaisesRegex(ValueError, "is empty", self.client.upload_if_needed, self.path)


class AsyncUpload(Upload):
    is_async = True
