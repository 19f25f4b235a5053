"""The current build runs and extends a site that `bessemer init` of a release has set up."""

import shutil

import pytest

from .checks import assert_compatible, for_releases
from .harness import clock, site
from .harness.compare import regressions
from .harness.releases import read_json, since

pytestmark = [pytest.mark.gate, pytest.mark.parallel, for_releases(*since("a985217"))]


def test_serve_repeat_init_and_join(cluster, frozen):
    cluster.unpack(frozen / "site/data.tar.zst")
    expected = read_json(frozen / "site/expected.json")
    etc = cluster.dir / "one/etc"
    site.replace_in_configs(cluster, site.PLACEHOLDER, str(cluster.dir))
    cluster.env |= clock.soon_after(etc / "ca.pem")
    cluster.client_env = {"BESSEMER_CONTEXTS_FILE": str(cluster.dir / "contexts.toml")}
    # Repeating `init` rewrites the join file.
    join_file = shutil.copy(etc / "join.json", cluster.dir)
    kept = {name: (etc / name).read_text() for name in ("ca.pem", "secret-keys", "url-key", "tokens")}
    kept["conductor.toml"] = site.OPERATOR_SETTING

    cluster.start_host("one")
    assert_compatible(regressions(expected["nodes"], site.nodes(cluster)))
    cluster.cli("secrets", "rotate")

    cluster.init(name="one", address=site.HOSTS["one"])
    for name, text in kept.items():
        assert text in (etc / name).read_text(), name

    cluster.init("--join", join_file, name="two", address=site.HOSTS["two"])
    cluster.start_host("two")
    cluster.cli("event", "verify", "--against", expected["tip"], "--context", "site")
    cluster.stop("two", "one")
