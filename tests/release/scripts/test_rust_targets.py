"""A filter builds the test programs that it can select, and no others."""

import subprocess

import pytest

from tests.testbed.cluster import REPOSITORY

pytestmark = [pytest.mark.gate, pytest.mark.parallel]

SCRIPT = REPOSITORY / "scripts/rust-targets"
WORKSPACE = "--workspace --exclude=bessemer-bench"
API = "--package=bessemer-api --package=bessemer-cli --lib --test=suite"


def options(*arguments):
    return subprocess.check_output([SCRIPT, *arguments], cwd=SCRIPT.parent, text=True).strip()


def test_package_selects_its_targets():
    for arguments in (
        ["-E", "package(bessemer-api)", "rest::"],
        ["--filterset=package(=bessemer-api) & test(/(a|b)::/)"],
        ["-E", "test(rest) and package(bessemer-api) and not binary(cluster)"],
        ["-p", "bessemer-api"],
    ):
        assert options(*arguments) == API, arguments


def test_alternatives_are_added():
    packages = "--package=bessemer-cli --package=bessemer-domain --package=bessemer-integration"
    both = f"{packages} --test=cluster --test=core"
    assert options("-E", "binary(cluster) | binary(core)") == both
    assert options("-E", "binary(cluster)", "-E", "binary(core)") == both


def test_given_targets_are_not_widened():
    assert options("-p", "bessemer-api", "--lib") == "--package=bessemer-cli"


def test_other_filters_select_the_workspace():
    for expression in (
        "not package(bessemer-api)",
        "all() - package(bessemer-api)",
        "package(bessemer-api) | test(deploy)",
        "package(bessemer-*)",
        "rdeps(bessemer-wire)",
        "test(a) & (package(bessemer-api) | test(b))",
    ):
        assert options("-E", expression) == WORKSPACE, expression
    assert options("deploy::") == WORKSPACE
