"""Runs the commands of session.py against the REST API and a real Ironic, and compares the responses."""

import hashlib
import json
from pathlib import Path

import pytest

from . import environments
from .disks import whole_disk

pytestmark = pytest.mark.full(shard=11)


def test_client_session_matches_ironic(dev, disk_tools):
    image = whole_disk(dev.dir, "image", "raw").file
    deployment = {
        "a": "deployed",
        "machine": "0192f1a6-0000-7000-8000-0000000000aa",
        "address": "52:54:00:bb:00:01",
        "disk_bytes": str(1 << 30),
        "image": f"file://{image}",
        "checksum": hashlib.sha256(image.read_bytes()).hexdigest(),
        "file": str(dev.dir / "inventory.json"),
        "drive": '{"user_data":"x"}',
    }
    python, here = environments.ironic() / "python", Path(__file__).parent
    session = [python, here / "session.py", dev.rest_url, dev.url("ironic")]
    result = dev.run(python, here / "peer.py", dev.port("ironic"), *session, env={"DEPLOYMENT": json.dumps(deployment)})
    complaints = [line for line in result.stdout.splitlines() if not line.endswith(": as expected")]
    assert result.returncode == 0, "\n".join([*complaints, result.stderr])
