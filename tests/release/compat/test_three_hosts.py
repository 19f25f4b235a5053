"""The current build serves a release's site of three hosts from its files, with no edit."""

import shutil
import uuid

from harness import clock, raft_log
from harness.cluster import Cluster
from harness.compare import regressions
from harness.corrections import read_corrected
from harness.namespace import run_isolated
from harness.releases import ReleaseCase, since
from harness.three_hosts import HOSTS, ROOT, ThreeHosts

REFUSED = 2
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


class Site(ReleaseCase):
    releases = since("93a28b3b")

    def setUp(self):
        self.cluster = self.enterContext(Cluster())
        self.cluster.unpack(self.frozen / "three-hosts/data.tar.zst")
        self.cluster.env |= clock.soon_after(self.cluster.dir / "unused.join")
        self.expected = read_corrected(self.frozen / "three-hosts/expected.json")
        self.site = ThreeHosts(self.cluster)

    def keys(self, host):
        files = {name: (self.cluster.dir / host / "etc" / name).read_text() for name in KEY_FILES}
        return files | {"rotations": self.site.record(host)["rotations"]}

    def node_names(self, host, token_file=""):
        with self.site.client(host, token_file):
            return sorted(node["metadata"]["name"] for node in self.cluster.json("node", "list"))

    def create_node(self, name, host, token_file="", status=0):
        options = ("--name", name, "--driver", "manual-management", "--command-id", uuid.uuid4())
        with self.site.client(host, token_file):
            self.cluster.cli("node", "create", *options, status=status)

    def assert_outputs_unchanged(self):
        for host in HOSTS:
            self.assert_compatible(regressions(self.expected["outputs"], self.site.outputs(host), host))
            with self.site.client(host):
                self.cluster.cli("event", "verify", "--against", self.expected["tip"])

    def assert_tokens_keep_roles(self):
        self.assertEqual(self.node_names("two", "rita.token"), ["owned", "sealed"])
        self.assertEqual(self.node_names("three", "tenant.token"), ["owned"])
        for holder in ("rita", "revoked"):
            self.create_node("refused", "two", f"{holder}.token", REFUSED)
        self.create_node("written", "two", "ada.token")
        for host in HOSTS:
            self.assertIn("written", self.node_names(host))

    def assert_password_unseals(self):
        """`apply` has a member compare the manifest's password with the sealed one."""
        plans = []
        for password in ("sample", "another"):
            manifest = self.cluster.write("sealed.yaml", MANIFEST.replace("PASSWORD", password))
            plans += self.cluster.json("apply", "--dry-run", "--strict=false", "-f", manifest)
        same, changed = (plan["steps"] for plan in plans)
        self.assertEqual(len(changed), len(same) + 1, plans)

    def assert_survives_loss_of_first_host(self):
        self.site.kill("one")
        self.create_node("after-loss", "three")
        self.assertIn("after-loss", self.node_names("two"))
        # The frozen context lists the lost host too.
        self.cluster.cli("node", "show", "after-loss")

    def assert_unused_token_joins(self, keys):
        self.site.init("four", "--join", "used.join", status=REFUSED)
        self.site.init("four", "--join", "unused.join")
        self.site.start("four")
        self.assertIn("after-loss", self.node_names("four"))
        self.assertEqual(self.keys("four"), keys)

    def assert_retired_hosts_stop(self):
        """Both have the address and directory of the host `four`."""
        cluster, four = self.cluster, self.cluster.dir / "four"
        cluster.unpack(self.frozen / "three-hosts/retired.tar.zst")

        (cluster.dir / "retired").rename(four)
        result = cluster.run("bessemer", "serve", "--dir", f"{ROOT}/four")
        self.assertNotEqual(result.returncode, 0)
        self.assertIn((four / "etc/retired").read_text().strip(), result.stderr)
        shutil.rmtree(four)

        # This host has the former authority, so its notice needs the comments of ca-key.pem.
        self.assertNotIn((cluster.dir / "outdated/etc/ca.pem").read_text(), self.keys("one")["ca.pem"])
        self.assertFalse((cluster.dir / "outdated/etc/retired").exists())
        self.site.return_outdated()
        shutil.rmtree(four)

    def test_serve_write_lose_host_and_join(self):
        keys = self.keys("one")
        self.assertEqual([self.site.record(host)["version"] for host in HOSTS], [1, 1, 1])
        self.assertTrue(keys["rotations"])

        def scenario():
            with self.site:
                self.site.start(*HOSTS)
                self.assert_outputs_unchanged()
                self.assert_tokens_keep_roles()
                self.assert_password_unseals()
                if self.frozen.name in since("37c133d1"):
                    self.assert_retired_hosts_stop()
                self.assert_survives_loss_of_first_host()
                self.assert_unused_token_joins(keys)
            for host in HOSTS:
                self.assertEqual(self.keys(host), keys, host)

        run_isolated(scenario)

    def test_sample_holds_site_commands_and_snapshot(self):
        bodies = [command["body"] for command in raft_log.commands(self.cluster.dir / "two/var/api")]
        changes = [change for body in bodies if body["type"] == "change_site" for change in body["data"]["changes"]]
        actions = LEVEL_7_ACTIONS if self.frozen.name in since("37c133d1") else set(SITE_ACTIONS)
        self.assertEqual(actions - {change["action"] for change in changes}, set())
        self.assertIn("announce_publishing", [body["type"] for body in bodies])
        self.assertEqual([file.parts[-4] for file in self.cluster.dir.glob("*/var/api/snapshot-*")], ["one"])
