"""Generates three-hosts/: a site that has grown to three hosts, with tokens and rotated keys.

In releases that take no snapshot at a stop, only the first host has one. retired.tar.zst has
a fourth host twice: `outdated` from before the rotations, and `retired` from after its retirement.
"""

import shutil
import uuid
from pathlib import Path

from ..harness import outputs
from ..harness.cluster import FrozenCluster
from ..harness.releases import write_json
from ..harness.three_hosts import ADDRESSES, HOSTS, ThreeHosts
from .common import IMAGE

# The options of each token, by its holder. The token is frozen as HOLDER.token.
TOKENS = {
    "ada": "--role admin",
    "rita": "--role reader --valid-for 90d",
    "tenant": "--role operator --project team-a",
    "audrey": "--role auditor",
    "revoked": "--role admin",
}
SETTINGS = ("backup.keep=1", "cleaning.minimum_level=clear", "image_copies=3")


def generate(cluster: FrozenCluster, output: Path) -> None:
    site = ThreeHosts(cluster)

    with site:
        _grow(site)
        _add_data(cluster)
        with site.client("one"):
            cluster.cli("cluster", "snapshot")
        # NATS would ignore the shifted clock of the tests, and refuse the certificates one day.
        cluster.cli("cluster", "settings", "nats.url=off")
        cluster.write("unused.join", cluster.cli("host", "join-token", "--valid-for", "7d"))
        expected = {"outputs": site.outputs("one"), "tip": outputs.chain_tip(cluster)}
        write_json(output / "three-hosts/expected.json", expected)
    for store in cluster.dir.glob("*/var/nats"):
        shutil.rmtree(store)
    cluster.pack(output / "three-hosts/retired.tar.zst", "outdated", "retired")
    tokens = [f"{holder}.token" for holder in TOKENS]
    cluster.pack(output / "three-hosts/data.tar.zst", *HOSTS, "contexts.toml", "used.join", "unused.join", *tokens)


def _grow(site: ThreeHosts) -> None:
    """Joins two hosts by join file, rotates the keys, and replaces one host by token."""
    cluster = site.cluster
    site.init("one")
    site.start("one")
    for host in ("two", "four"):
        site.init(host, "--join", "one/etc/join.json")
        site.start(host)
    info = ("--driver-info=ipmi_address=127.0.0.1", "--driver-info=ipmi_password=sample")
    cluster.cli("node", "create", "--name", "sealed", "--driver", "ipmi", *info, "--command-id", uuid.uuid4())
    site.stop("four")
    shutil.copytree(cluster.dir / "four", cluster.dir / "outdated")
    site.start("four")
    cluster.cli("secrets", "rotate", "--new-key")
    cluster.cli("host", "rotate-authority")
    cluster.write("used.join", cluster.cli("host", "join-token", "--valid-for", "7d"))
    site.init("three", "--join", "used.join")
    site.start("three")
    (retired,) = (host["id"] for host in cluster.json("host", "list") if host["address"] == ADDRESSES["four"])
    cluster.cli("host", "retire", retired)
    site.stop("four")
    # The running host can exit before it has recorded its retirement. One that returns records it.
    shutil.rmtree(cluster.dir / "four")
    site.return_outdated()
    (cluster.dir / "four").rename(cluster.dir / "retired")


def _add_data(cluster: FrozenCluster) -> None:
    cluster.cli("node", "create", "--name", "owned", "--driver", "manual-management", "--owner", "team-a")
    cluster.cli("cluster", "settings", *SETTINGS)
    for holder, options in TOKENS.items():
        cluster.write(f"{holder}.token", cluster.json("token", "issue", holder, *options.split())["token"])
    cluster.cli("token", "revoke", "revoked")
    cluster.cli("token", "revoke", cluster.cli("host", "join-token").strip())
    (cluster.dir / "golden.raw").write_bytes(IMAGE)
    cluster.cli("image", "prepare", cluster.dir / "golden.raw", "--name", "golden")
    cluster.cli("image", "pin", "golden")
