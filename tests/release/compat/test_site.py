"""The current build runs and extends a site that `bessemer init` of a release has set up."""

import shutil

from harness import clock
from harness.cluster import Cluster
from harness.compare import regressions
from harness.namespace import run_isolated
from harness.releases import ReleaseCase, read_json, since
from harness.site import OPERATOR_SETTING, PLACEHOLDER, Site


class InitSite(ReleaseCase):
    releases = since("a985217")

    def test_serve_repeat_init_and_join(self):
        cluster = self.enterContext(Cluster())
        cluster.unpack(self.frozen / "site/data.tar.zst")
        expected = read_json(self.frozen / "site/expected.json")
        site = Site(cluster)
        site.replace_in_configs(PLACEHOLDER, str(cluster.dir))
        cluster.env |= clock.soon_after(site.etc / "ca.pem")
        # Repeating `init` rewrites the join file.
        join_file = shutil.copy(site.etc / "join.json", cluster.dir)
        kept = {name: (site.etc / name).read_text() for name in ("ca.pem", "secret-keys", "url-key", "tokens")}
        kept["conductor.toml"] = OPERATOR_SETTING

        def scenario():
            with site.serve("one"):
                self.assert_compatible(regressions(expected["nodes"], site.nodes()))
                cluster.cli("secrets", "rotate")

                site.init("one")
                for name, text in kept.items():
                    self.assertIn(text, (site.etc / name).read_text(), name)

                site.init("two", "--join", join_file)
                with site.serve("two"):
                    cluster.cli("event", "verify", "--against", expected["tip"], "--context", "site")

        run_isolated(scenario)
