"""A filter builds the test programs that it can select, and no others."""

import subprocess
import unittest
from pathlib import Path

SCRIPT = Path(__file__).resolve().parents[2] / "scripts/rust-targets"
WORKSPACE = "--workspace --exclude=bessemer-bench"
API = "--package=bessemer-api --package=bessemer-cli --lib --test=suite"


def options(*arguments):
    return subprocess.check_output([SCRIPT, *arguments], cwd=SCRIPT.parent, text=True).strip()


class RustTargets(unittest.TestCase):
    def test_package_selects_its_targets(self):
        for arguments in (
            ["-E", "package(bessemer-api)", "rest::"],
            ["--filterset=package(=bessemer-api) & test(/(a|b)::/)"],
            ["-E", "test(rest) and package(bessemer-api) and not binary(cluster)"],
            ["-p", "bessemer-api"],
        ):
            self.assertEqual(options(*arguments), API, arguments)

    def test_alternatives_are_added(self):
        packages = "--package=bessemer-cli --package=bessemer-domain --package=bessemer-integration"
        both = f"{packages} --test=cluster --test=core"
        self.assertEqual(options("-E", "binary(cluster) | binary(core)"), both)
        self.assertEqual(options("-E", "binary(cluster)", "-E", "binary(core)"), both)

    def test_given_targets_are_not_widened(self):
        self.assertEqual(options("-p", "bessemer-api", "--lib"), "--package=bessemer-cli")

    def test_other_filters_select_the_workspace(self):
        for expression in (
            "not package(bessemer-api)",
            "all() - package(bessemer-api)",
            "package(bessemer-api) | test(deploy)",
            "package(bessemer-*)",
            "rdeps(bessemer-wire)",
            "test(a) & (package(bessemer-api) | test(b))",
        ):
            self.assertEqual(options("-E", expression), WORKSPACE, expression)
        self.assertEqual(options("deploy::"), WORKSPACE)
