"""Has ironic-python-agent stream a raw image to a disk, by the code that its `write_image` step runs.

    stream.py URL SHA256 DISK

Prints the seconds until the disk had all of it. Python's start is not among them.
"""

import os
import sys
import time

from ironic_python_agent import config  # noqa: F401 (registers the options)
from ironic_python_agent.extensions import standby


def main():
    url, sha256, disk = sys.argv[1:]
    image = {"id": "image", "urls": [url], "os_hash_algo": "sha256", "os_hash_value": sha256}
    extension = standby.StandbyExtension()
    extension.partition_uuids = {}
    began = time.monotonic()
    extension._stream_raw_image_onto_device(image, disk)
    with open(disk, "rb") as written:
        os.fsync(written)
    print(time.monotonic() - began)


if __name__ == "__main__":
    main()
