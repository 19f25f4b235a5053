"""Frozen tokens, certificates and contexts still authenticate, with the same roles."""

import tomllib

from harness import clock
from harness.cluster import API, Cluster, address
from harness.compare import regressions
from harness.releases import ReleaseCase

TLS = {"certificate_file": "member-1.pem", "key_file": "member-1-key.pem", "ca_file": "ca.pem"}
TARGET = {"BESSEMER_API": f"https://{address(API)}", "BESSEMER_CA_FILE": "ca.pem"}
CONTEXTS = {"BESSEMER_CONTEXTS_FILE": "contexts.toml"}
REFUSED = 2

# The only node in data.tar.zst that the project team-a owns.
NODE = "enroll-1"


class Access(ReleaseCase):
    def setUp(self):
        self.cluster = self.enterContext(Cluster())
        self.cluster.unpack(self.frozen / "access.tar.zst")
        self.cluster.unpack(self.frozen / "data.tar.zst")
        self.cluster.env |= clock.soon_after(self.cluster.dir / "ca.pem")

    def start(self, **settings):
        self.cluster.start("api", **settings)
        # The member must exit cleanly.
        self.addCleanup(self.cluster.stop, "api")

    def start_with_tls(self):
        self.start(tls=TLS, token_file="tokens", image_caches=[])

    def use_token(self, name):
        self.cluster.client_env = TARGET | {"BESSEMER_TOKEN_FILE": f"{name}.token"}

    def change_node(self, description, status=0):
        self.cluster.cli("node", "set", NODE, "--description", description, status=status)

    def assert_acts_as(self, actor):
        self.change_node(f"changed by {actor}")
        self.assertIn(actor, self.cluster.json("node", "history", NODE)[-1]["actor"])

    def test_tokens_keep_role_project_and_expiry(self):
        cli = self.cluster.cli
        self.start_with_tls()

        self.use_token("ada")  # admin
        self.assert_acts_as("ada")
        cli("cluster", "snapshot")

        self.use_token("otto")  # operator, expires in the future
        self.assert_acts_as("otto")
        cli("cluster", "snapshot", status=REFUSED)

        self.use_token("rita")  # reader
        self.assertGreater(len(self.cluster.json("node", "list")), 1)
        self.change_node("changed by rita", status=REFUSED)

        self.use_token("paula")  # operator of the project team-a
        self.assertEqual(cli("node", "list", "-o", "name").split(), [NODE])
        cli("node", "maintenance", "on", NODE, "--reason", "test")

        self.use_token("edgar")  # admin, expired
        cli("node", "list", status=REFUSED)

        self.cluster.client_env = TARGET | {"BESSEMER_TOKEN": (self.cluster.dir / "rita.token").read_text().strip()}
        cli("node", "list")
        self.cluster.client_env = TARGET
        cli("node", "list", status=REFUSED)

    def test_contexts_select_cluster_and_credentials(self):
        self.start_with_tls()
        self.cluster.client_env = CONTEXTS
        self.assert_acts_as("otto")
        self.cluster.client_env = CONTEXTS | {"BESSEMER_CONTEXT": "by-certificate"}
        self.assert_acts_as("carl")
        self.cluster.cli("cluster", "snapshot", status=REFUSED)

    def test_context_supplies_actor(self):
        self.start()
        self.cluster.client_env = CONTEXTS | {"BESSEMER_CONTEXT": "plain"}
        self.assert_acts_as("clara")

    def test_rewriting_contexts_file_keeps_its_content(self):
        file = self.cluster.dir / "contexts.toml"
        frozen = tomllib.loads(file.read_text())
        self.cluster.client_env = CONTEXTS
        self.cluster.cli("context", "use", "plain")
        self.assert_compatible(regressions(frozen | {"current": "plain"}, tomllib.loads(file.read_text())))
