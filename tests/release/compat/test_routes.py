"""The member, the conductor and the image cache still serve every released HTTP route and method."""

import unittest

from harness.cluster import Cluster
from harness.releases import NEWEST, REPOSITORY, ReleaseCase, read_json
from interfaces import routes


class Routes(ReleaseCase):
    releases = (NEWEST,)

    @classmethod
    def setUpClass(cls):
        routes.start_services(cls.enterClassContext(Cluster()))

    def test_routes_are_served(self):
        self.assert_compatible(routes.regressions(read_json(self.frozen / "routes.json")))

    def test_detects_planted_removals(self):
        """Each route is one that a release might have had, and that the running services lack."""
        planted = {f"{listener} GET /v1/removed/{{id}}": False for listener in routes.PORTS} | {
            "api GET /v1/nodes/{node}/removed": False,
            "api DELETE /v1/drivers": False,
            "api GET /v1/nodes/removed": True,  # Matches /v1/nodes/{node}.
            "conductor DELETE /v1/kickstart/{node}": False,
            "image-cache PATCH /v1/images/{id}/raw": False,
        }
        self.assertEqual([problem.partition(": ")[0] for problem in routes.regressions(planted)], list(planted))


class Inputs(unittest.TestCase):
    def test_detects_unlisted_paths(self):
        for listener, path in (("api", "/v1/shards"), ("conductor", "/v1/kickstart/{node}"), ("image-cache", "/raw")):
            listed = routes.listed_paths()
            self.assertNotIn(f"{listener} {path}", routes.unlisted_paths(REPOSITORY, listed))
            listed[listener] = [known for known in listed[listener] if not known.endswith(path)]
            self.assertIn(f"{listener} {path}", routes.unlisted_paths(REPOSITORY, listed))
