"""The current build serves a release's site of three hosts from its files, with no edit."""

import shutil
import uuid

import pytest

from .checks import assert_compatible, for_releases
from .harness import clock, raft_log
from .harness.cluster import REFUSED
from .harness.compare import regressions
from .harness.corrections import read_corrected
from .harness.releases import since
from .harness.three_hosts import HOSTS, ROOT, ThreeHosts

pytestmark = [pytest.mark.gate, pytest.mark.parallel, for_releases(*since("93a28b3b"))]

SITE_ACTIONS = """
    add_host issue_join_token issue_token name_image pin_image report_host report_settings report_tokens retire_host
    revoke_token rotate set
""".split()
# From feature level 7, a join token has an issuer and can be revoked.
LEVEL_7_ACTIONS = {*SITE_ACTIONS, "issue_join_token_as", "revoke_join_token"} - {"issue_join_token"}
KEY_FILES = ("ca.pem", "secret-keys", "url-key")

MANIFEST = """apiVersion: bessemer/v1
kind: Node
metadata: {name: sealed}
spec: {driver: ipmi, driver_info: {ipmi_address: 127.0.0.1, ipmi_password: PASSWORD}}
"""


@pytest.fixture
def cluster(cluster, frozen):
    cluster.unpack(frozen / "three-hosts/data.tar.zst")
    cluster.env |= clock.soon_after(cluster.dir / "unused.join")
    return cluster


def keys_of(cluster, site, host):
    files = {name: (cluster.dir / host / "etc" / name).read_text() for name in KEY_FILES}
    return files | {"rotations": site.record(host)["rotations"]}


def node_names(cluster, site, host, token_file=""):
    with site.client(host, token_file):
        return sorted(node["metadata"]["name"] for node in cluster.json("node", "list"))


def create_node(cluster, site, name, host, token_file="", status=0):
    options = ("--name", name, "--driver", "manual-management", "--command-id", uuid.uuid4())
    with site.client(host, token_file):
        cluster.cli("node", "create", *options, status=status)


def assert_outputs_unchanged(cluster, site, expected):
    for host in HOSTS:
        assert_compatible(regressions(expected["outputs"], site.outputs(host), host))
        with site.client(host):
            cluster.verify_tip(expected["tip"])


def assert_tokens_keep_roles(cluster, site):
    assert node_names(cluster, site, "two", "rita.token") == ["owned", "sealed"]
    assert node_names(cluster, site, "three", "tenant.token") == ["owned"]
    for holder in ("rita", "revoked"):
        create_node(cluster, site, "refused", "two", f"{holder}.token", REFUSED)
    create_node(cluster, site, "written", "two", "ada.token")
    for host in HOSTS:
        assert "written" in node_names(cluster, site, host)


def assert_password_unseals(cluster):
    """`apply` has a member compare the manifest's password with the sealed one."""
    plans = []
    for password in ("sample", "another"):
        manifest = cluster.write("sealed.yaml", MANIFEST.replace("PASSWORD", password))
        plans += cluster.json("apply", "--dry-run", "--strict=false", "-f", manifest)
    same, changed = (plan["steps"] for plan in plans)
    assert len(changed) == len(same) + 1, plans


def assert_survives_loss_of_first_host(cluster, site):
    site.kill("one")
    create_node(cluster, site, "after-loss", "three")
    assert "after-loss" in node_names(cluster, site, "two")
    # The frozen context lists the lost host too.
    cluster.cli("node", "show", "after-loss")


def assert_unused_token_joins(cluster, site, keys):
    site.init("four", "--join", "used.join", status=REFUSED)
    site.init("four", "--join", "unused.join")
    site.start("four")
    assert "after-loss" in node_names(cluster, site, "four")
    assert keys_of(cluster, site, "four") == keys


def assert_retired_hosts_stop(cluster, site, frozen):
    """Both have the address and directory of the host `four`."""
    four = cluster.dir / "four"
    cluster.unpack(frozen / "three-hosts/retired.tar.zst")

    (cluster.dir / "retired").rename(four)
    result = cluster.run("bessemer", "serve", "--dir", f"{ROOT}/four")
    assert result.returncode != 0
    assert (four / "etc/retired").read_text().strip() in result.stderr
    shutil.rmtree(four)

    # This host has the former authority, so its notice needs the comments of ca-key.pem.
    assert (cluster.dir / "outdated/etc/ca.pem").read_text() not in keys_of(cluster, site, "one")["ca.pem"]
    assert not (cluster.dir / "outdated/etc/retired").exists()
    site.return_outdated()
    shutil.rmtree(four)


def test_serve_write_lose_host_and_join(cluster, frozen):
    site, expected = ThreeHosts(cluster), read_corrected(frozen / "three-hosts/expected.json")
    keys = keys_of(cluster, site, "one")
    assert [site.record(host)["version"] for host in HOSTS] == [1, 1, 1]
    assert keys["rotations"]

    with site:
        site.start(*HOSTS)
        assert_outputs_unchanged(cluster, site, expected)
        assert_tokens_keep_roles(cluster, site)
        assert_password_unseals(cluster)
        if frozen.name in since("37c133d1"):
            assert_retired_hosts_stop(cluster, site, frozen)
        assert_survives_loss_of_first_host(cluster, site)
        assert_unused_token_joins(cluster, site, keys)
    for host in HOSTS:
        assert keys_of(cluster, site, host) == keys, host


def test_sample_holds_site_commands_and_snapshot(cluster, frozen):
    bodies = [command["body"] for command in raft_log.commands(cluster.dir / "two/var/api")]
    changes = [change for body in bodies if body["type"] == "change_site" for change in body["data"]["changes"]]
    actions = LEVEL_7_ACTIONS if frozen.name in since("37c133d1") else set(SITE_ACTIONS)
    assert actions - {change["action"] for change in changes} == set()
    assert "announce_publishing" in [body["type"] for body in bodies]
    assert [file.parts[-4] for file in cluster.dir.glob("*/var/api/snapshot-*")] == ["one"]
