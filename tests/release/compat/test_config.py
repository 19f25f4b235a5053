"""The services accept every released configuration key, and report its value unchanged."""

import tomllib

from harness.cluster import Cluster
from harness.releases import BIN, NEWEST, REPOSITORY, ReleaseCase, read_json
from interfaces import config, variables


class Config(ReleaseCase):
    def setUp(self):
        self.cluster = self.enterContext(Cluster())
        self.cluster.unpack(self.frozen / "access.tar.zst")

    def test_check_config_reports_frozen_values(self):
        files = sorted((self.frozen / "config").iterdir())
        self.assertEqual({config.service_of(file) for file in files}, {"api", "conductor", "image-cache"})
        for file in files:
            with self.subTest(file.name):
                self.assert_compatible(config.regressions(self.cluster, config.service_of(file), file.read_text()))

    def test_environment_overrides_file(self):
        for service in ("api", "conductor", "image-cache"):
            file, env = self.frozen / f"config/{service}.full.toml", {"BESSEMER__TELEMETRY__FILTER": "error"}
            result = self.cluster.run(f"bessemer-{service}", "--config", file, "--check-config", env=env)
            self.assertEqual(result.returncode, 0, result.stderr)
            self.assertEqual(tomllib.loads(result.stdout)["telemetry"]["filter"], "error")

    def test_detects_planted_changes(self):
        """Each line is one that a release might have accepted and reported."""
        self.assertEqual(config.regressions(self.cluster, "image-cache", "copies = 3"), [])
        for line in ("removed = 3", "http.removed = 3", "copies = '3'", "copies = -3", "peers = 'one'"):
            self.assertTrue(config.regressions(self.cluster, "image-cache", line), line)
        # Accepted, but reported in another spelling.
        (problem,) = config.regressions(self.cluster, "image-cache", "grpc_listen = '[0:0:0:0:0:0:0:1]:27902'")
        self.assertIn("grpc_listen was", problem)


class Variables(ReleaseCase):
    releases = (NEWEST,)

    def setUp(self):
        self.listing = read_json(self.frozen / "variables.json")
        self.init = (REPOSITORY / variables.RAMDISK_INIT).read_text()

    def test_programs_name_frozen_variables(self):
        self.assert_compatible(variables.missing_variables(self.listing["environment"], BIN))

    def test_ramdisk_reads_frozen_kernel_arguments(self):
        self.assertLessEqual(set(self.listing["kernel"]), set(variables.kernel_arguments(self.init)))

    def test_detects_planted_removals(self):
        self.assertTrue(variables.missing_variables({"bessemer-agent": ["BESSEMER_REMOVED"]}, BIN))
        argument = self.listing["kernel"][0]
        self.assertNotIn(argument, variables.kernel_arguments(self.init.replace(argument, "bessemer.renamed")))
