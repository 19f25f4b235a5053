"""Frozen tokens, certificates and contexts still authenticate, with the same roles."""

import tomllib

import pytest

from .checks import assert_compatible, for_releases
from .harness import clock
from .harness.cluster import API, REFUSED, address
from .harness.compare import regressions
from .harness.releases import RELEASES

pytestmark = [pytest.mark.gate, pytest.mark.parallel, for_releases(*RELEASES)]

TLS = {"certificate_file": "member-1.pem", "key_file": "member-1-key.pem", "ca_file": "ca.pem"}
TARGET = {"BESSEMER_API": f"https://{address(API)}", "BESSEMER_CA_FILE": "ca.pem"}
CONTEXTS = {"BESSEMER_CONTEXTS_FILE": "contexts.toml"}

# The only node in data.tar.zst that the project team-a owns.
NODE = "enroll-1"


@pytest.fixture
def cluster(cluster, frozen):
    cluster.unpack(frozen / "access.tar.zst")
    cluster.unpack(frozen / "data.tar.zst")
    cluster.env |= clock.soon_after(cluster.dir / "ca.pem")
    return cluster


def start(cluster, **settings):
    cluster.start("api", **settings)
    # The member must exit cleanly.
    cluster.callback(cluster.stop, "api")


def start_with_tls(cluster):
    start(cluster, tls=TLS, token_file="tokens", image_caches=[])


def use_token(cluster, name):
    cluster.client_env = TARGET | {"BESSEMER_TOKEN_FILE": f"{name}.token"}


def change_node(cluster, description, status=0):
    cluster.cli("node", "set", NODE, "--description", description, status=status)


def assert_acts_as(cluster, actor):
    change_node(cluster, f"changed by {actor}")
    assert actor in cluster.json("node", "history", NODE)[-1]["actor"]


def test_tokens_keep_role_project_and_expiry(cluster):
    cli = cluster.cli
    start_with_tls(cluster)

    use_token(cluster, "ada")  # admin
    assert_acts_as(cluster, "ada")
    cli("cluster", "snapshot")

    use_token(cluster, "otto")  # operator, expires in the future
    assert_acts_as(cluster, "otto")
    cli("cluster", "snapshot", status=REFUSED)

    use_token(cluster, "rita")  # reader
    assert len(cluster.json("node", "list")) > 1
    change_node(cluster, "changed by rita", status=REFUSED)

    use_token(cluster, "paula")  # operator of the project team-a
    assert cli("node", "list", "-o", "name").split() == [NODE]
    cli("node", "maintenance", "on", NODE, "--reason", "test")

    use_token(cluster, "edgar")  # admin, expired
    cli("node", "list", status=REFUSED)

    cluster.client_env = TARGET | {"BESSEMER_TOKEN": (cluster.dir / "rita.token").read_text().strip()}
    cli("node", "list")
    cluster.client_env = TARGET
    cli("node", "list", status=REFUSED)


def test_contexts_select_cluster_and_credentials(cluster):
    start_with_tls(cluster)
    cluster.client_env = CONTEXTS
    assert_acts_as(cluster, "otto")
    cluster.client_env = CONTEXTS | {"BESSEMER_CONTEXT": "by-certificate"}
    assert_acts_as(cluster, "carl")
    cluster.cli("cluster", "snapshot", status=REFUSED)


def test_context_supplies_actor(cluster):
    start(cluster)
    cluster.client_env = CONTEXTS | {"BESSEMER_CONTEXT": "plain"}
    assert_acts_as(cluster, "clara")


def test_rewriting_contexts_file_keeps_its_content(cluster):
    file = cluster.dir / "contexts.toml"
    frozen = tomllib.loads(file.read_text())
    cluster.client_env = CONTEXTS
    cluster.cli("context", "use", "plain")
    assert_compatible(regressions(frozen | {"current": "plain"}, tomllib.loads(file.read_text())))
