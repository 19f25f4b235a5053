"""Describes a node, and what its simulated disk holds.

Objects may gain keys in later versions. A value whose addition would be a change, such as a deploy
step or an SSH key, is therefore in a list, or under a key that is always present.
"""

import json
import struct
import tempfile
from pathlib import Path
from typing import Any, BinaryIO

from tests.testbed.processes import run

from .images import DISKS, MIB, SECTOR

ISO_DESCRIPTOR = 16 * 2048
DRIVE_DIRECTORY = "/openstack/latest"


def describe(node: dict[str, Any], disk: Path) -> dict[str, Any]:
    status = node["status"]
    description = {
        "state": status["provision_state"],
        "has_error": bool(status.get("last_error")),
        "deployment": _deployment(status["deployment"]["spec"]) if "deployment" in status else None,
    }
    return description | _contents(disk)


def _deployment(spec: dict[str, Any]) -> dict[str, Any]:
    steps = [step["step"] for step in spec.get("deploy_steps", [])]
    hints = sorted(spec.get("root_device", {}).items())
    lists = {"deploy_steps": steps, "root_device": hints, "traits": spec.get("traits", [])}
    # The config drive is read from the disk instead.
    return {"partitions": None} | {key: value for key, value in spec.items() if key != "config_drive"} | lists


def _contents(path: Path) -> dict[str, Any]:
    if not path.is_file():
        return {"disk": "blank", "config_drive": None}
    with path.open("rb") as disk:
        head = disk.read(2 * MIB)
        if head[510:SECTOR] != b"\x55\xaa":
            return {"disk": "blank", "config_drive": None}
        # A config drive changes the first sector.
        names = [name for name, image in DISKS.items() if image[SECTOR:] == head[SECTOR:]]
        partitions = json.loads(run("/usr/sbin/sfdisk", "--json", path))["partitiontable"].get("partitions", [])
        drives = [drive for each in partitions if (drive := _config_drive(disk, each["start"] * SECTOR))]
    return {"disk": names[0] if names else "partitioned", "config_drive": drives[0] if drives else None}


def _config_drive(disk: BinaryIO, offset: int) -> dict[str, Any] | None:
    disk.seek(offset + ISO_DESCRIPTOR)
    descriptor = disk.read(84)
    if not descriptor.startswith(b"\1CD001"):
        return None
    with tempfile.NamedTemporaryFile() as volume:
        disk.seek(offset)
        volume.write(disk.read(struct.unpack_from("<I", descriptor, 80)[0] * 2048))
        volume.flush()
        # `isoinfo` prints nothing for a missing file.
        meta_data, network_data, user_data = (
            run("isoinfo", "-R", "-i", volume.name, "-x", f"{DRIVE_DIRECTORY}/{name}")
            for name in ("meta_data.json", "network_data.json", "user_data")
        )
    meta = json.loads(meta_data or "{}")
    return {
        "hostname": meta.get("hostname"),
        "public_keys": sorted(meta.get("public_keys", {}).values()),
        "networks": json.loads(network_data or "{}").get("networks", []),
        "user_data": user_data,
    }
