"""Checks of the stored state during and after the upgrade."""

import base64
from collections.abc import Sequence
from pathlib import Path

from cluster import RollingCluster
from testbed.checks import check
from writers import Writer

# Below this feature level, the CLI completes requests for the members.
MEMBERS_COMPLETE_REQUESTS = 6


def verify_writes(cluster: RollingCluster, writers: Sequence[Writer]) -> None:
    """Fails unless every member returns every acknowledged write."""
    lost = []
    expected = {node: extra for writer in writers for node, extra in writer.acknowledged.items()}
    for member in cluster.members:
        for node, extra in expected.items():
            stored = cluster.rest("GET", f"/v1/nodes/{node}", members=[member])["extra"]
            lost += [f"{node}/{key} on {member}" for key, value in extra.items() if stored.get(key) != value]
    check(not lost, f"{len(lost)} acknowledged writes are missing, including {', '.join(lost[:5])}")


def chain_tip(cluster: RollingCluster, programs: Path, *options: str, members: Sequence[str] = ()) -> str:
    """Verifies the event chain and returns its tip as HASH@REVISION."""
    chain = cluster.json("event", "verify", *options, members=members, programs=programs)
    return f"{chain['hash']}@{chain['first_revision'] + chain['events'] - 1}"


def verify_history(cluster: RollingCluster, earlier_tip: str) -> str:
    """Returns the tip, which must extend `earlier_tip` and be the same for all members and CLIs.

    Nothing may write to the cluster meanwhile.
    """
    tips = [
        chain_tip(cluster, programs, "--against", earlier_tip, members=[member])
        for member in cluster.members
        for programs in (cluster.old, cluster.new)
    ]
    check(len(set(tips)) == 1, f"the members have different chain tips: {tips}")
    return tips[0]


def verify_new_cli_with_old_members(cluster: RollingCluster) -> None:
    """Checks that options which newer members interpret also take effect with older ones."""
    key = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAABAgMEBQYHCAkKCwwNDg8QERITFBUWFxgZGhscHR4f me\n"
    key_file = cluster.images / "key.pub"
    key_file.write_text(key)
    user_data = cluster.images / "user-data"
    user_data.write_bytes(b"#!/bin/sh\r\nid\r\n")
    cluster.cli("node", "create", "--name=adopted", "--driver=fake")
    cluster.cli("node", "manage", "adopted", "--wait")
    options = ["--deploy-interface=bootc", "--image=oci://registry.test/os:1", "--wait"]
    options += [f"--ssh-key={key_file}", f"--user-data={user_data}"]
    spec = cluster.json("node", "adopt", "adopted", *options, programs=cluster.new)["status"]["deployment"]["spec"]
    check(spec.get("bootc", {}).get("authorized_keys") == key, f"bootc did not get the SSH key: {spec}")
    stored = base64.b64decode(spec["config_drive"]["user_data"])
    check(stored == b"#!/bin/sh\nid\n", f"the user data was not normalized: {stored!r}")
